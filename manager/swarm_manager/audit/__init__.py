"""The audit log: who did what, from where, and what became of it.

May import rpc, store and core.
"""
