"""Hosts with each of Docker's image stores, for the tests of images.

classic      all hosts have the classic store
containerd   all have the containerd store, as new installations of Docker 29 do
mixed        every second host has it, beginning with n2
"""

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import load
from testbed.layout import default_engine
from tests.engines import STABLE, UNSTABLE, fetched

_IMAGES = ("busybox:local",)
STORES = (pytest.param("classic", marks=pytest.mark.soak), "containerd", pytest.param("mixed", marks=pytest.mark.soak))


def hosts_with(testbed: Testbed, store: str, count: int, *, builds: bool = False) -> list[Host]:
    """Return new hosts that have this store and busybox. Builds with the containerd store need the unstable engine."""
    if store == "classic":
        return testbed.renew(count, _IMAGES, store=store)
    engine = fetched(default_engine() or (UNSTABLE if builds else STABLE))
    if store == "containerd":
        return testbed.renew(count, _IMAGES, engine=engine, store=store)
    hosts = testbed.renew(count, _IMAGES, engine=engine, store="classic")
    for host in hosts[1::2]:
        host.engine.use_containerd_store()
    load(hosts[1::2], _IMAGES)
    return hosts
