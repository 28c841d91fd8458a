"""Which tasks are given up because their node's engine is silent (`orchestrate/slots/engine_silence.py`).

Such a node can neither start nor stop a container. Unlike a lost node, it still passes traffic on, and it sees when a
task's process ends.
"""

from swarm_api.objects_pb2 import Task
from swarm_api.spec._disconnect import stops_on_disconnect
from swarm_api.spec.written_data import written_data
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_manager.core.data.overlap import may_overlap_without_engine, may_still_run
from swarm_manager.core.data.replaced_folders import without_scratch
from swarm_manager.core.state.objects import copy_of, is_serving, names_an_address
from swarm_manager.core.state.snapshot import View


def lacks_engine(view: View, node_id: str) -> bool:
    """Say whether the node is up, and its engine does not answer at the moment."""
    node = view.nodes.get(node_id)
    return node is not None and bool(node.description.engine_error) and node.status.state == NODE_STATE_READY


def has_lost_engine(view: View, node_id: str) -> bool:
    """Say whether that has lasted too long for a restart of Docker."""
    return lacks_engine(view, node_id) and view.nodes[node_id].engine_silence.is_lasting


def is_lost_with_engine(view: View, task: Task) -> bool:
    """Say whether the task is to be replaced, although its engine cannot stop it."""
    return has_lost_engine(view, task.node_id) and not _must_end_first(_without_scratch(view, task))


def serves_without_engine(view: View, task: Task) -> bool:
    """Say whether such a task still gets traffic. It then stays wanted until its successor is proven."""
    return is_lost_with_engine(view, task) and is_serving(task)


def is_beyond_control(view: View, task: Task) -> bool:
    """Say whether the task is lost with its node or its engine, so that nothing waits for its end."""
    return view.node_is_gone(task.node_id) or is_lost_with_engine(view, task)


def _without_scratch(view: View, task: Task) -> Task:
    """Return the task as it would be without the folders that its successor does not need."""
    spec = without_scratch(view, task.spec, task.node_id)
    scratch = written_data(task.spec) - written_data(spec)
    if not scratch:
        return task
    bare = copy_of(task)
    bare.spec.CopyFrom(spec)
    bare.ClearField("data")
    bare.data.extend(data for data in task.data if data.name not in scratch)
    return bare


def _must_end_first(task: Task) -> bool:
    """Say whether the task has something that a successor cannot have at the same time."""
    if is_standalone(task) or stops_on_disconnect(task.spec) or names_an_address(task.spec):
        return True
    return (task.of_job and may_still_run(task)) or not may_overlap_without_engine(task)
