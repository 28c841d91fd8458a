"""What a node finds out for `swarm-cli network trace`.  Nothing here changes anything, or reads the node's plan.

All functions block, and work in the network namespace of the calling thread.
"""
