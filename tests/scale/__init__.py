"""A large cluster on a virtual clock: the real core, dispatcher and control loops, with modelled nodes and Raft.

machine.py has the clock and the costs, leader.py and node.py the two sides, and story.py what happens to them.
"""
