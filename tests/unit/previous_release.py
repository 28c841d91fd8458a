"""A cluster whose upgrade to this release is not finalized."""

from collections.abc import Iterator

import pytest
from swarm_api.features import NEW_FEATURES, may_have_new_feature
from swarm_api.releases import PREVIOUS_RELEASE, Release
from swarm_manager.core.state.objects import copy_of

from tests.unit.served_cluster import ServedCluster


def set_cluster_version(cluster: ServedCluster, release: Release = PREVIOUS_RELEASE) -> None:
    """Make the manager refuse this release's new features. Call it before a client connects."""
    earlier = copy_of(cluster.cluster)
    earlier.version = str(release)
    cluster.put(earlier)


@pytest.fixture(scope="module")
def sample_features() -> Iterator[None]:
    """Add an entry of each kind to the table of new features, which is emptied after each release."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(NEW_FEATURES, "ContainerSpec.post_start", "A post_start hook")
        patch.setitem(NEW_FEATURES, "ContainerSpec.pre_stop", "A pre_stop hook")
        patch.setitem(NEW_FEATURES, "ExecStart.detach", "A detached command")
        patch.setitem(NEW_FEATURES, "NodeAvailability.NODE_AVAILABILITY_MAINTENANCE", "The availability 'maintenance'")
        may_have_new_feature.cache_clear()
        yield
    may_have_new_feature.cache_clear()
