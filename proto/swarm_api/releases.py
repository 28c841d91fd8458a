"""Which versions of Raftswarm work together (docs/upgrading.md).

A cluster has a version of its own: the release whose formats and features it uses. Its nodes run that release or the
next one, so that they understand each other during an upgrade. A client is at most one release away from its manager.
Stored state has no such limit: `restore` and `recover` open that of every release. Patch versions do not count.
"""

import re
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from swarm_api.objects_pb2 import Cluster, Node

#: Of the code that runs. The package's metadata are those of the files, which an upgrade replaces under a daemon.
VERSION = "0.8.1"
#: The version of whatever names none.
FIRST_VERSION = "0.1.0"
#: Sent with every call to a manager.
USER_AGENT = f"raftswarm/{VERSION}"

_RELEASE = re.compile(r"(\d{1,6})\.(\d{1,6})")
_USER_AGENT = re.compile(r"raftswarm/([0-9][0-9a-z.+]{2,31})")


class Release(NamedTuple):
    """A version without its patch number."""

    major: int
    minor: int

    @staticmethod
    def of(version: str) -> "Release":
        """The release of `0.2` or `0.2.1`; the first release for a text that is not a version."""
        found = _RELEASE.match(version)
        return Release(int(found[1]), int(found[2])) if found else Release.of(FIRST_VERSION)

    @property
    def next(self) -> "Release":
        """The release that follows."""
        return Release(self.major, self.minor + 1)

    def __str__(self) -> str:
        return f"{self.major}.{self.minor}"


RELEASE = Release.of(VERSION)
#: The oldest release whose nodes, clients and cluster version this one works with.
PREVIOUS_RELEASE = Release(0, 7)
_cluster_release = lru_cache(8)(Release.of)  # every write asks several times


def cluster_version(cluster: "Cluster | None") -> Release:
    """The release whose formats and features the cluster uses."""
    return _cluster_release("" if cluster is None else cluster.version)


def node_version(node: "Node") -> str:
    """The version that the node's daemon ran when it last reported; empty when it never has."""
    return node.description.raftswarm_version


def agent_version(user_agent: str) -> str:
    """The version in a call's user agent; empty for 0.1 and for other programs."""
    found = _USER_AGENT.match(user_agent)
    return found[1] if found else ""


def node_refusal(version: str, cluster: Release) -> str:
    """Why a machine with this version cannot be a node of the cluster, as a sentence; empty: it can."""
    if Release.of(version) < cluster:
        return (
            f"Raftswarm {version} is too old for this cluster, which uses the formats of {cluster} and cannot go back: "
            f"install {cluster}."
        )
    if Release.of(version) > cluster.next:
        return (
            f"Raftswarm {version} is too new for this cluster, which is at version {cluster}: first install "
            f"{cluster.next} on all nodes and run 'swarm-cli cluster finalize'."
        )
    return ""


def data_refusal(cluster: Release) -> str:
    """Why this release's manager cannot run on the data of such a cluster, as a sentence; empty: it can."""
    if cluster >= PREVIOUS_RELEASE:
        return node_refusal(VERSION, cluster)
    return (
        f"Raftswarm {VERSION} does not run on this manager's data, which are of cluster version {cluster} and stay as "
        f"they are: install {cluster.next} on all nodes and run 'swarm-cli cluster finalize', release by release, or "
        "make this the only manager with 'swarm-cli recover --force-new-cluster'."
    )


def client_refusal(version: str, manager_version: str) -> str:
    """Why a client of this version cannot use the manager, as a sentence; empty: it can."""
    client, manager = Release.of(version), Release.of(manager_version)
    if client.next < manager:
        return (
            f"This client ({version}) is too old for the manager ({manager_version}), which would misread a part of "
            f"what it asks for: install swarm-cli {manager}."
        )
    if client > manager.next:
        return (
            f"This client ({version}) is too new for the manager ({manager_version}), which would ignore a part of "
            f"what it asks for: install swarm-cli {manager}."
        )
    return ""
