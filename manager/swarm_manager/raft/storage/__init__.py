"""Storage: what a member has on disk - journal, vote, snapshot, and the keys that encrypt them.

May import codec, config and errors of raft/, and swarm_api.epochs; neither consensus/ nor network/, so that offline
tools can use it alone.
"""
