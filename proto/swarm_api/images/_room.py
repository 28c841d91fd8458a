"""When a manager's disk has room for copies of registries' images. The gap keeps a copy from coming and going."""

from swarm_api.objects_pb2 import Disk

_AMPLE_BYTES = 5 * 2**30
_AMPLE_SHARE = 0.1


def has_ample_room(disk: Disk, needed_bytes: int = 0) -> bool:
    """Tell whether the disk can spare so much for a copy."""
    return disk.free_bytes - needed_bytes >= _ample_bytes(disk)


def is_short_of_room(disk: Disk) -> bool:
    """Tell whether copies have to go."""
    return disk.free_bytes < _ample_bytes(disk) / 2


def _ample_bytes(disk: Disk) -> float:
    return max(_AMPLE_BYTES, disk.size_bytes * _AMPLE_SHARE)
