"""The leader's side of the workers: their sessions, heartbeats, assignments and reports.

May import rpc, ca, store and core.
"""
