"""Who the members of Raft are: joining, leaving, and removing managers that were demoted or are dead.

May import control, dispatcher, rpc, ca, store, raft and core; `server` and `offline` import it.
"""
