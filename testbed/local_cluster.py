"""A host on whose engine `swarm-cli cluster local up` can build the nodes' image, although it reaches no mirror."""

from __future__ import annotations

from pathlib import Path

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images import trixie
from testbed.layout import CHECKOUT

DOCKERFILE = CHECKOUT / "cli/swarm_cli/local_cluster/Dockerfile"


def base_image() -> Path:
    """Return the archive of the stand-in for the image on which that of the nodes is built."""
    return trixie.archive_for(DOCKERFILE)


def computer(testbed: Testbed) -> Host:
    """Boot one host with that image, and a recent engine with default settings, as on a laptop."""
    testbed.down()
    (host,) = testbed.up(1, (), engine="28")
    host.engine.load(base_image())
    return host
