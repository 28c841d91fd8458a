"""Names: how long a container waits for an answer of its node's resolver.

Measured   the time from sending a query to its answer, over UDP on loopback: the 50th and 99th percentile of --lookups
           lookups of random services; then the same while another client sends --flood queries a second, and the
           resolver's memory
Cases      one network with 1,000 services of one task each, and a virtual IP; the client belongs to one of them
Peer       the floor: a process that sends each datagram back, written in Python as well
Rounds     --rounds, resolver and floor in turns
"""

from __future__ import annotations

import contextlib
import random
import socket
import subprocess
import sys
import tempfile
import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from swarm_worker.net.dns.process import ResolverProcess
from swarm_worker.net.dns.service_names import Service
from swarm_worker.net.dns.zones import Client, NetworkZone, Zones

from bench.figures import Figure, Limit, Report, summary
from testbed.process import resident_bytes

SERVICES = 1_000
GATEWAY, CLIENT, FLOODER, FLOOR = "127.0.53.1", "127.0.53.2", "127.0.53.3", "127.0.53.4"
PORT = 19_953
ECHO = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind((sys.argv[1], int(sys.argv[2])))
while True:
    s.sendto(*s.recvfrom(2000))
"""
FLOOD = """
import socket, sys, time
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
s.bind((sys.argv[1], 0))
query, per_s = bytes.fromhex(sys.argv[4]), int(sys.argv[5])
began, sent = time.monotonic(), 0
while True:
    while sent < (time.monotonic() - began) * per_s:
        s.sendto(query, (sys.argv[2], int(sys.argv[3])))
        sent += 1
    time.sleep(0.001)
"""


def measure(options: Namespace, report: Report) -> None:
    ours: list[dict[str, object]] = []
    flooded: list[dict[str, object]] = []
    floor: list[dict[str, object]] = []
    with tempfile.TemporaryDirectory() as folder, _resolver(Path(folder)) as pid, _program(ECHO, FLOOR, str(PORT)):
        for _ in range(options.rounds):
            ours.append(_lookups(GATEWAY, options.lookups))
            floor.append(_lookups(FLOOR, options.lookups))
            with _program(FLOOD, FLOODER, GATEWAY, str(PORT), _query("service1").hex(), str(options.flood)):
                flooded.append(_lookups(GATEWAY, options.lookups))
        memory_mib = resident_bytes(pid) / 2**20
    for samples, what in ((ours, "DNS"), (flooded, f"DNS, another client sends {options.flood:,} queries/s")):
        for key, most_ms in (("p50_ms", 1.0), ("p99_ms", 5.0)):
            found, bare = ([float(str(one[key])) for one in rounds] for rounds in (samples, floor))
            name = f"{what}: {key.removesuffix('_ms')}"
            report.figures.append(Figure(name, "ms", found, bare, "a datagram sent back", (Limit("median", most_ms),)))
        lost = sum(int(str(one["failed"])) for one in samples)
        report.figures.append(Figure(f"{what}: lookups without an answer", "", [lost], (), "", (Limit("worst", 0),)))
    report.figures.append(Figure("resolver's memory", "MiB", [memory_mib]))


def _zones() -> Zones:
    services = [
        Service(f"service{n}", "", f"service{n}", (), f"10.1.{n // 250}.{n % 250}", {f"10.2.{n // 250}.{n % 250}": "1"})
        for n in range(SERVICES)
    ]
    owners = {address: f"{service.name}.1" for service in services for address in service.tasks}
    zone = NetworkZone(GATEWAY, "127.0.53.0/24", services=services, owners=owners)
    return Zones({"red": zone}, {address: Client(["red"]) for address in (CLIENT, FLOODER)})


@contextlib.contextmanager
def _resolver(folder: Path) -> Iterator[int]:
    """The resolver process as nodes run it; its pid."""
    resolver = ResolverProcess(folder, folder / "log", Path("/nonexistent"), PORT)
    try:
        errors = resolver.publish(_zones())
        if errors:
            raise SystemExit(f"bench: the resolver cannot listen: {errors}")
        yield int((folder / "resolver.pid").read_text())
    finally:
        resolver.stop()
        resolver.close()


@contextlib.contextmanager
def _program(code: str, *arguments: str) -> Iterator[None]:
    with subprocess.Popen([sys.executable, "-c", code, *arguments]) as child:
        try:
            yield
        finally:
            child.kill()


def _query(name: str) -> bytes:
    label = name.encode()
    return b"\0\7\1\0\0\1\0\0\0\0\0\0" + bytes([len(label)]) + label + b"\0\0\1\0\1"


def _lookups(server: str, number: int) -> dict[str, object]:
    taken_s, failed, began = [], 0, time.monotonic()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        asking.bind((CLIENT, 0))
        asking.settimeout(1)
        asking.connect((server, PORT))
        for _ in range(number):
            query = _query(f"service{random.randrange(SERVICES)}")
            start = time.perf_counter()
            try:
                asking.send(query)
                asking.recv(2000)
                taken_s.append(time.perf_counter() - start)
            except (TimeoutError, ConnectionRefusedError):  # the program behind it still starts, or the query was lost
                failed += 1
    return summary(taken_s, failed, time.monotonic() - began)
