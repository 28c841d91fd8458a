"""Commands that work on the data of a manager that does not run, and what a manager needs before its Raft starts.

May import membership, audit, rpc, ca, store, raft and core; `main` and `server` import it.
"""
