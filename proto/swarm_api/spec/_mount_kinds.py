"""What a mount is to the cluster."""

import re

from swarm_api.spec.host_paths import data_folder
from swarm_api.types_pb2 import Mount

#: Programs and the engine's files, which people bind without `ro` although they only read them.
_OF_THE_SYSTEM = re.compile(
    r"(/usr|/usr/local)?/(s?bin|lib|lib64|libexec)(/.*)?|/(boot|usr|etc/os-release|var/lib/docker(/containers|/volumes)?)"
)


def is_program(mount: Mount) -> bool:
    """Say whether the mount binds a part of the node's software."""
    return bool(_OF_THE_SYSTEM.fullmatch(data_folder(mount)))
