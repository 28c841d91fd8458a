"""How long a floating address is away when its holder loses power.

Clock    from right before the power is cut, to an answer of the health URL at the address
Client   on the same link, with the holder in its ARP cache; it gives each connection 0.1 s
Holder   a manager that follows, and the leader
Floor    the silence after which a node is down
"""

from __future__ import annotations

import time

from swarm_api.defaults import NODE_DOWN_AFTER_S

from bench.figures import Figure, Limit, Report
from bench.routes_stage import Stage
from testbed import echo
from testbed.floating import place, wait_whole
from testbed.process import wait_until
from testbed.visitor import FAILURES

HEALTH_URL = "http://floating.internal/.well-known/raftswarm/health"
LIMITS = (Limit("worst", 5.0),)


def measure(stage: Stage, report: Report) -> None:
    address = f"{stage.testbed.layout.subnet_prefix}.100"
    stage.deploy("floating", {"web": echo.echo("floating.internal")})
    for role in ("follower", "leader"):
        times = [_power_off(stage, address, role) for _ in range(stage.options.rounds)]
        what = f"holder ({role}) powered off, to the floating address answering"
        report.figures.append(Figure(what, "s", times, [NODE_DOWN_AFTER_S], "node_down_after", LIMITS))
    stage.swarm.cli("route", "address", "rm", address)


def _power_off(stage: Stage, address: str, role: str) -> float:
    swarm = stage.swarm
    stage.wait_everywhere(HEALTH_URL)
    leader = swarm.leader()
    holder = leader if role == "leader" else next(host for host in swarm.hosts if host.name != leader.name)
    place(swarm, address, holder)
    stage.visitor.wait_for(HEALTH_URL, address)
    began = time.monotonic()
    holder.power_off()
    wait_until(lambda: _answers(stage, address), "an answer at the floating address", 60)
    taken_s = time.monotonic() - began
    stage.testbed.power_on(holder)
    stage.outside.resolve_for([holder])
    wait_whole(swarm)
    return taken_s


def _answers(stage: Stage, address: str) -> bool:
    try:
        with stage.visitor.connect(HEALTH_URL, address, timeout_s=0.1) as connection:
            return connection.ask().is_ok()
    except FAILURES:
        return False
