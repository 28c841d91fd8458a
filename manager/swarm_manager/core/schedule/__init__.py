"""The scheduler: filters decide which nodes may take a task, a strategy ranks them.

May import core.allocate, core.data, core.state and swarm_api.
"""

from swarm_manager.core import data

__path__.extend(data.__path__)  # release 0.4 has those modules here
