"""What each node is sent, computed from a snapshot, and which nodes a commit concerns.

May import core.access, core.allocate, core.routes and core.state.
"""

from swarm_manager.core.dispatch.affected import affected_nodes, nodes_awaited_by_starts, stops_serving
from swarm_manager.core.dispatch.assignment_set import NOTHING, Differences, NodeAssignments
from swarm_manager.core.dispatch.assignments import Assignments, assignments_for

__all__ = [
    "NOTHING",
    "Assignments",
    "Differences",
    "NodeAssignments",
    "affected_nodes",
    "assignments_for",
    "nodes_awaited_by_starts",
    "stops_serving",
]
