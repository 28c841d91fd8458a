"""What a node finds out for `swarm-cli network trace` and `doctor`, without changing anything or reading its plan.

All functions block, and work in the network namespace of the calling thread.
May import the modules of net.
"""
