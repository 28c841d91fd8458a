"""The kinds of problems that rules treat alike."""

OF_MISSING_TASKS = frozenset({"no_node", "data_lost", "replicas_missing"})
OF_CRASHES = frozenset({"task_failing", "task_failed", "job_failed"})
OF_TASKS = OF_CRASHES | {"task_unready", "no_node", "no_address", "data_lost"}
OF_UPDATES = frozenset({"update_paused", "rolled_back"})
OF_SITES = frozenset({"route_down", "route_failing"})
