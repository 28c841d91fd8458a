"""Distance: a host's link gets a delay, jitter, loss, and a rate for what the host sends.

Many kernels lack netem, so the packets pass through VDE's `wirefilter`. All of it is in the switch's namespace:

    host --- n4 [bridge n4br] n4a --- vde_switch --- wirefilter --- n4b [bridge br0]

The line outlasts a power loss of its host, and `heal`. It adds about a millisecond, and more while the machine is busy.
"""

from __future__ import annotations

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from testbed.errors import TestbedError
from testbed.layout import Layout
from testbed.process import ProcessRef, run, spawn_detached, wait_until
from testbed.switch import Switch, far_port, line_bridge

_PROGRAMS = ("vde_switch", "wirefilter")
# Both programs end with their standard input, and a pipe that is open for writing too has no end. They go ahead of the
# hosts' work, or every busy moment would add to the delay.
_START = 'exec nice -n -10 "$@" <>"$0"'
_QUEUE = ("burst", "16kb", "latency", "200ms")


@dataclass(frozen=True)
class Line:
    """What a link does to packets. Two hosts that are both far have the sum of their delays and losses."""

    round_trip_ms: float
    jitter_ms: float = 0  # in each direction
    loss_percent: float = 0  # in each direction
    upload_mbit: float = 0  # 0: no limit


def make_far(layout: Layout, host: str, line: Line) -> None:
    """Give the host this line, in place of any before."""
    if min(line.round_trip_ms, line.jitter_ms, line.loss_percent, line.upload_mbit) < 0 or line.loss_percent > 100:
        raise TestbedError("a line has no negative figures, and loses at most 100 %")
    if missing := [program for program in _PROGRAMS if not shutil.which(program)]:
        raise TestbedError(f"{missing[0]} is not installed: run scripts/setup")
    make_near(layout, host)
    switch, folder = Switch(layout), _folder(layout, host)
    folder.mkdir(parents=True)
    bridge, near_tap, far_tap = line_bridge(host), _near_port(host), far_port(host)
    switch.batch(
        f"link add {bridge} up type bridge",
        *(f"tuntap add {tap} mode tap" for tap in (near_tap, far_tap)),
        f"link set {near_tap} master {bridge} up",
        f"link set {far_tap} master br0 up",
    )
    hub = folder / "hub"
    _start(switch, folder, "vde_switch", "--hub", "--tap", near_tap, "--sock", hub)
    wait_until((hub / "ctl").exists, f"the hub of {host}'s line", timeout_s=10)
    delay = f"{line.round_trip_ms / 2:g}+{line.jitter_ms:g}"
    _start(switch, folder, "wirefilter", "-v", f"{hub}:tap://{far_tap}", "-d", delay, "-l", f"{line.loss_percent:g}")
    wait_until(lambda: len(list(hub.iterdir())) > 1, f"the wire of {host}'s line", timeout_s=10)
    if line.upload_mbit:
        rate = f"{line.upload_mbit:g}mbit"
        run(["tc", "-n", switch.namespace, "qdisc", "add", "dev", near_tap, "root", "tbf", "rate", rate, *_QUEUE])
    if host in switch.ports():
        switch.batch(f"link set {host} master {bridge}")


def make_near(layout: Layout, host: str) -> None:
    """Take the host's line away; nothing happens when it has none."""
    switch, folder = Switch(layout), _folder(layout, host)
    if not folder.exists():
        return
    for process in filter(None, (ProcessRef.load(folder / f"{program}.pid") for program in _PROGRAMS)):
        process.kill()
    if switch.exists():
        devices = (line_bridge(host), _near_port(host), far_port(host))
        switch.batch(f"link set {host} master br0", *(f"link del {device}" for device in devices), check=False)
    shutil.rmtree(folder)


def end_all(layout: Layout) -> None:
    """Take all lines of a testbed away."""
    for folder in (layout.folder / "lines").glob("*"):
        make_near(layout, folder.name)


def _start(switch: Switch, folder: Path, program: str, *arguments: str | Path) -> None:
    stdin = folder / f"{program}.stdin"
    os.mkfifo(stdin)
    argv = ["ip", "netns", "exec", switch.namespace, "sh", "-c", _START, stdin, program, *arguments]
    if process := ProcessRef.of(spawn_detached(argv, folder / "log")):
        process.save(folder / f"{program}.pid")


def _folder(layout: Layout, host: str) -> Path:
    return layout.folder / "lines" / host


def _near_port(host: str) -> str:
    return f"{host}a"
