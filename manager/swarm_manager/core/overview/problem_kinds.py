"""The kinds of problems that rules treat alike."""

from swarm_api.overview_pb2 import Problem

OF_MISSING_TASKS = frozenset({"no_node", "data_lost", "replicas_missing"})
OF_CRASHES = frozenset({"task_failing", "task_failed", "job_failed"})
OF_CHECKS = frozenset({"task_unhealthy", "task_unready"})
OF_TASKS = OF_CRASHES | OF_CHECKS | {"no_node", "no_address", "data_lost"}
OF_UPDATES = frozenset({"update_paused", "rolled_back"})
OF_SITES = frozenset({"route_down", "route_failing"})


def is_rejected_replacement(problem: Problem) -> bool:
    """Say whether other nodes reject the task of a lost one. That can be cured without the lost node."""
    return problem.kind == "task_failing" and bool(problem.node_id)
