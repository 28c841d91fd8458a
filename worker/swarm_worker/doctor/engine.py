"""Checks of Docker's engine, and of other programs that manage containers."""

import contextlib
from pathlib import Path
from typing import Any

from swarm_api.checks import SNAP_FINDING, old_engine_finding

from swarm_worker.doctor.findings import Findings, Machine, failure, install, listed, machine_has, ok, warning
from swarm_worker.tasks.runtime import EngineError

_TIMEOUT_S = 10
_TESTED = range(20, 30)  # major versions, as in docs/start/limits.md
_LIMITS = {"MemoryLimit": "memory", "CpuCfsQuota": "cpu", "PidsLimit": "pids"}
#: The systemd unit of each process.
_ORCHESTRATORS = {"k3s-server": "k3s", "k3s-agent": "k3s-agent", "kubelet": "kubelet", "nomad": "nomad"}


def engine(machine: Machine) -> Findings:
    """The engine's version and options."""
    try:
        info = _info(machine)
    except EngineError as error:
        remedy = "systemctl restart docker" if machine_has("dockerd") else install("docker.io")
        yield failure(f"This machine can run no tasks. {error}", remedy, only_if=not machine.is_manager)
    else:
        yield from engine_findings(info)
        yield from _unbounded_logs(machine)


def _unbounded_logs(machine: Machine) -> Findings:
    from swarm_worker.engine.api import DockerApi  # as in `_info`
    from swarm_worker.engine.log_settings import services_with_unbounded_logs

    with contextlib.suppress(EngineError):
        if names := services_with_unbounded_logs(DockerApi(machine.config.docker_host)):
            yield warning(
                f"The logs of {listed(names)} grow without a limit, because an earlier release made their containers: "
                "replace these, as 'swarm-cli service update --force SERVICE' does."
            )


def engine_findings(info: dict[str, Any]) -> Findings:
    """What follows from the engine's description of itself."""
    version = info["ServerVersion"]
    if "name=rootless" in (info.get("SecurityOptions") or ()):
        yield failure(
            f"Docker {version} is rootless, so it cannot join overlay networks.", "systemctl enable --now docker"
        )
    is_snap = (info.get("DockerRootDir") or "").startswith("/var/snap/")
    if is_snap:
        yield warning(SNAP_FINDING)
    if version.partition(".")[0] not in map(str, _TESTED):
        yield warning(f"Docker {version} was not tested with Raftswarm: use a version from 20.10 to {_TESTED[-1]}.")
    elif finding := old_engine_finding(version):
        yield warning(finding)
    if (info.get("FirewallBackend") or {}).get("Driver", "").startswith("nftables"):
        yield warning(
            "Docker's nftables backend was not tested with Raftswarm's IPv6 networks or under faults.",
            _configure("firewall-backend", '"iptables"', "restart"),
        )
    # Swarm mode refuses live-restore, and the snap does not read the remedy's file.
    if not (info.get("LiveRestoreEnabled") or _is_in_swarm(info) or is_snap):
        yield warning(
            f"Docker {version} runs without live-restore, so its restart stops all containers.",
            _configure("live-restore", "True", "reload"),
        )
    yield ok(f"Docker {version}, with the storage driver {info.get('Driver')}.")


def _configure(option: str, value: str, verb: str) -> str:
    """The command that sets an option of the engine, and keeps the others."""
    return (
        """python3 -c 'import json,pathlib; f=pathlib.Path("/etc/docker/daemon.json"); f.touch(); """
        f"""f.write_text(json.dumps(json.loads(f.read_text() or "{{}}")|{{"{option}":{value}}},indent=2))' """
        f"&& systemctl {verb} docker"
    )


def cgroups(machine: Machine) -> Findings:
    """Whether the engine can limit containers."""
    with contextlib.suppress(EngineError):  # `engine` reports it
        info = _info(machine)
        if missing := [name for key, name in _LIMITS.items() if not info.get(key)]:
            yield warning(
                f"Limits for {listed(missing)} do not work: enable these cgroup controllers on the kernel's command "
                "line (cgroup_enable=), or delegate them to this machine if it is a container."
            )
        yield ok(f"cgroups v{info.get('CgroupVersion', '1')} can limit {listed(_LIMITS.values())}.")


def orchestrators(machine: Machine) -> Findings:
    """Whether others are in the way.  They may stay during a migration: `ports` and `subnets` find real conflicts."""
    harm = "and competes for ports, subnets and memory: move its workloads, then stop it"
    with contextlib.suppress(EngineError):
        if _is_in_swarm(_info(machine)):
            yield warning(f"Docker Swarm is active on this machine, {harm}.", "docker swarm leave --force")
    running = set()
    for name in Path("/proc").glob("[0-9]*/comm"):
        with contextlib.suppress(OSError):  # the process has ended
            running.add(name.read_text(errors="replace").strip())
    for program in sorted(running.intersection(_ORCHESTRATORS)):
        yield warning(f"{program} runs on this machine, {harm}.", f"systemctl disable --now {_ORCHESTRATORS[program]}")
    yield ok("Docker Swarm, k3s, Kubernetes and Nomad do not run here.")


def _is_in_swarm(info: dict[str, Any]) -> bool:
    return (info.get("Swarm") or {}).get("LocalNodeState") not in (None, "", "inactive")


def _info(machine: Machine) -> dict[str, Any]:
    from swarm_worker.engine.api import DockerApi  # `init` and `join` must not wait for this import

    with DockerApi(machine.config.docker_host).call(_TIMEOUT_S) as client, contextlib.closing(client):
        return dict(client.info())
