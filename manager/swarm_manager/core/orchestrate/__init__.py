"""The orchestrator: creates, replaces and removes tasks, one service at a time.  Start with service.py.

May import core.schedule, core.access, core.allocate, core.state and swarm_api.
"""
