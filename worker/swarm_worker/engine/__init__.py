"""Docker's engine as the worker's runtime, and as the driver of its networks.

The only package that imports `docker`. May import core, tasks.runtime, net.engine_networks and net.errors, whose
interfaces it implements, net.host, and the rule for MAC addresses (net.plan.mac_of).
"""

import swarm_worker.engine.bare_requests  # noqa: F401 - before docker, which every module here imports
