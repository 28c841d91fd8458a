"""What a node holds, as its kernel and its engine tell it. The last word of a figure's name is its unit."""

import contextlib
import json
import socket
from collections import Counter
from pathlib import Path

from testbed.host import Host, HostProcess

METRICS_PORTS = {"worker": 9377, "manager": 9378}
PROBE = Path(__file__).with_name("probe")
_DAEMONS = ("swarm-manager", "swarm-worker", "haproxy", "dockerd", "containerd")
#: `du` counts a file for the first folder that has it.
_FOLDERS = {
    "raft": "/var/lib/raftswarm/manager/raft",
    "daemon logs": "/var/lib/raftswarm/log",
    "kept logs": "/var/lib/raftswarm/worker/logs",
    "state folder": "/var/lib/raftswarm",
    "run folder": "/run/raftswarm",
    "containers": "/var/lib/docker/containers",
}


def read(host: Host) -> dict[str, int]:
    """Return all figures of a node."""
    return {**read_without_engine(host), **_engine(host), **_disk(host), **_metrics(host)}


def read_without_engine(host: Host) -> dict[str, int]:
    """Return what its kernel says of its processes and its network."""
    return {**_processes(host), **_network(host), **_firewall(host)}


def read_heaps(host: Host, leak_kib: int) -> dict[str, int]:
    """Ask the probe in each daemon (probe/sitecustomize.py), which then leaks `leak_kib`."""
    figures = {}
    for program in METRICS_PORTS:
        with socket.socket(socket.AF_UNIX) as probe:
            probe.connect(f"/proc/{host.init().pid}/root/run/swarm-{program}.probe")
            probe.settimeout(120)
            probe.sendall(str(leak_kib).encode())
            figures |= {f"{program} {name}": amount for name, amount in json.loads(probe.recv(1000)).items()}
    return figures


def daemons(host: Host) -> dict[str, list[int]]:
    """Return the ids of each daemon's processes."""
    pids: dict[str, list[int]] = {}
    for process in host.processes():
        pids.setdefault(f"{_program(process)} on {host.name}", []).append(process.pid)
    return pids


def _program(process: HostProcess) -> str:
    if "swarm_worker.net.dns" in process.command:
        return "resolver"
    return process.name.removeprefix("swarm-") if process.name in _DAEMONS else "other"


def _processes(host: Host) -> Counter[str]:
    figures: Counter[str] = Counter()
    for process in host.processes():
        program = _program(process)
        figures[f"{program} processes"] += 1
        if program == "other":
            continue
        folder = Path(f"/proc/{process.pid}")
        with contextlib.suppress(OSError, KeyError):  # it has ended
            status = dict(line.split(":", 1) for line in (folder / "status").read_text().splitlines())
            figures[f"{program} memory"] += 1024 * int(status["RssAnon"].split()[0])
            figures[f"{program} threads"] += int(status["Threads"])
            figures[f"{program} descriptors"] += len(list((folder / "fd").iterdir()))
    figures["zombie processes"] = _lines(host, "ps -e -o state=").count("Z")
    return figures


def _network(host: Host) -> dict[str, int]:
    listings = {
        "links": "ip -oneline link",
        "addresses": "ip -oneline address",
        "routes": "ip route show table all",
        "routing rules": "ip rule",
        "neighbours": "ip neighbour show nud permanent",
        "forwarding entries": "bridge fdb show state permanent",
        "mounts": "cat /proc/self/mounts",
        "iptables rules": "iptables-save",
    }
    return {name: len(_lines(host, command)) for name, command in listings.items()}


def _firewall(host: Host) -> Counter[str]:
    figures: Counter[str] = Counter()
    for entry in json.loads(host.run(["nft", "--json", "list", "ruleset"]).stdout)["nftables"][1:]:
        [(kind, content)] = entry.items()
        figures[f"firewall {kind}s"] += 1
        figures["firewall elements"] += len(content.get("elem", ()))
    return figures


def _engine(host: Host) -> dict[str, int]:
    usage = host.engine.request("GET", "/system/df?type=image&type=build-cache")
    return {
        "containers": len(host.engine.containers(everything=True)),
        "networks": len(host.engine.request("GET", "/networks")),
        "volumes": len(host.engine.request("GET", "/volumes")["Volumes"] or ()),
        "images": len(usage["Images"]),
        "layers bytes": usage["LayersSize"],
        "build cache bytes": sum(record["Size"] for record in usage.get("BuildCache") or ()),
    }


def _disk(host: Host) -> dict[str, int]:
    names = {folder: name for name, folder in _FOLDERS.items()}
    figures = {}
    for unit, option in (("bytes", "--bytes"), ("files", "--inodes")):
        listed = host.run(["du", "--summarize", option, *names], check=False)  # files vanish meanwhile
        for amount, folder in map(str.split, listed.stdout.splitlines()):
            figures[f"{names[folder]} {unit}"] = int(amount)
    return figures


def _metrics(host: Host) -> dict[str, int]:
    return {
        f"{program} series": len(_lines(host, f"curl -fsS --noproxy * http://127.0.0.1:{port}/metrics"))
        for program, port in METRICS_PORTS.items()
    }


def _lines(host: Host, command: str) -> list[str]:
    return host.run(command.split()).stdout.splitlines()
