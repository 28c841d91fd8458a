"""A loader gets a volume wherever its task would keep an anonymous one."""

from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount
from swarm_worker.rpc.loaded_volumes import unmounted_paths


def test_only_paths_that_last_and_have_no_mount_get_a_new_volume():
    spec = ContainerSpec()
    spec.mounts.add(type=Mount.TYPE_VOLUME, source="data", target="/d")
    spec.mounts.add(type=Mount.TYPE_VOLUME, target="/asked")
    spec.mounts.add(type=Mount.TYPE_VOLUME, target="/d/node_modules")
    spec.mounts.add(type=Mount.TYPE_TMPFS, target="/d/memory")
    spec.mounts.add(type=Mount.TYPE_VOLUME, source="a" * 64, target="/d/kept", inherited=True)
    of_image = ["/d", "/d/data/", "/d/memory", "/d/kept", "/run/db"]
    assert unmounted_paths(spec, of_image) == ["/asked", "/d/data"]
