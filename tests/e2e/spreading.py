"""Tasks that lack their image, and what the nodes say about it."""

import json
from pathlib import Path
from typing import Any

from testbed.host import Host
from testbed.swarm import DAEMON, Swarm


def run_on(swarm: Swarm, host: Host, service: str, image: str) -> None:
    """Create a service with one task on this host, which is not replaced."""
    flags = ("--detach", "--init", "--restart-condition", "none", "--constraint", f"node.hostname=={host.name}")
    swarm.cli("service", "create", "--name", service, *flags, image, "sleep", "3600")


def status_of(swarm: Swarm, service: str) -> dict[str, Any]:
    """Of a service's only task."""
    return next((task["status"] for task in swarm.ask("service", "ps", service)["tasks"]), {})


def outcome(swarm: Swarm, service: str) -> str:
    """`running`, or why a service's only task was rejected."""
    swarm.wait(lambda: status_of(swarm, service).get("state") in ("running", "rejected"), f"a start of {service}", 150)
    status = status_of(swarm, service)
    return str(status.get("err") or status["state"])


def logged(host: Host, event: str) -> list[dict[str, Any]]:
    """The lines of the worker's log about an event."""
    logs = (Path("/var/lib/raftswarm/log/worker.log"), host.folder / "daemon.log", host.folder / "boot.log")
    return [
        json.loads(line) for line in host.run(["grep", "-hs", f'"{event}"', *logs], check=False).stdout.splitlines()
    ]


def configure(swarm: Swarm, host: Host, **settings: str) -> None:
    """Start a host's worker again with these settings."""
    text = "".join(f'{name} = "{value}"\n' for name, value in settings.items())
    host.run(["sh", "-c", "mkdir -p /etc/raftswarm; cat > /etc/raftswarm/raftswarm.toml"], stdin=f"[worker]\n{text}")
    sessions = len(logged(host, "session opened"))
    host.kill(DAEMON[0])
    swarm.wait(lambda: all(one.name != DAEMON[0] for one in host.processes()), "the end of the worker", 30)
    swarm.start_daemon(host)
    swarm.wait(lambda: len(logged(host, "session opened")) > sessions, "a new session", 60)
    swarm.wait_ready()
