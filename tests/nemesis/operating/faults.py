"""Kills, stalled syncs and a closed API port."""

import contextlib
import time
from collections.abc import Iterator

from testbed import faults
from testbed.errors import HostUnavailable
from testbed.host import Host
from testbed.swarm import API_PORT
from tests.nemesis.operating.plan import Fault, Kind
from tests.nemesis.operating.site import Site


@contextlib.contextmanager
def stalled_syncs(host: Host) -> Iterator[None]:
    faults.stall_syncs(host)
    try:
        yield
    finally:
        faults.resume_syncs(host)


@contextlib.contextmanager
def closed_port(site: Site, host: Host) -> Iterator[None]:
    faults.drop_between(site.bed.switch, site.hosts, f"ip daddr {host.address} tcp dport {API_PORT}")
    try:
        yield
    finally:
        faults.heal(site.bed.switch)


def strike(site: Site, fault: Fault, subject: Host) -> None:
    """Play a short fault to its end."""
    time.sleep(fault.after_s)
    victim = subject
    if fault.hits_leader:
        victim = site.leader() or subject
    if fault.kind == Kind.KILL:
        with contextlib.suppress(HostUnavailable):  # it runs no manager at this moment
            victim.kill("swarm-manager")  # its daemon starts it again
            site.tell(f"  ! kill {victim.name}")
        return
    site.tell(f"  ! {fault.kind} {victim.name} for {fault.lasts_s:.1f} s")
    with stalled_syncs(victim) if fault.kind == Kind.STALL else closed_port(site, victim):
        time.sleep(fault.lasts_s)
