"""Consensus: one Raft member, from PySyncObj and the parts that make it safe.

May import the rest of raft/, and pysyncobj.  The parts know `RaftContext`; only `RaftCore` knows the parts.
"""
