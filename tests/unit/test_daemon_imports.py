"""What the daemons keep in memory from their start."""

import subprocess
import sys

import pytest

PROGRAMS = {
    "worker": "import swarm_worker.daemon",
    "log drain": "import runpy; runpy.run_module('swarm_worker.log_drain')",
    "manager": "import swarm_manager.main, swarm_api.runtime.logs, swarm_manager.server",
}


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_daemon_logs_without_rich(program):
    script = f"{PROGRAMS[program]}; import sys; print(*sys.modules.keys() & {{'structlog', 'rich'}})"
    assert subprocess.check_output([sys.executable, "-c", script], text=True).split() == ["structlog"]
