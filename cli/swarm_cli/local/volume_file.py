"""The name that `swarm_api.streams.volume_file` has in release 0.2."""

from swarm_api.streams.volume_file import read_archive, write_archive

__all__ = ["read_archive", "write_archive"]
