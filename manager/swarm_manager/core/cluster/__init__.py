"""The cluster as a whole: its managers and their quorum, heartbeats, warnings, and a reset to a single manager.

May import core.events, core.allocate and core.state.
"""
