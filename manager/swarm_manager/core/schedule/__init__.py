"""The scheduler: filters decide which nodes may take a task, a strategy ranks them.

May import core.allocate, core.data, core.state and swarm_api.
"""
