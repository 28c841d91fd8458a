"""Keeps the entries of `docker ps`: translating them is slow, and few containers change between two listings."""

import hashlib
import json
from collections.abc import Mapping

from swarm_api.objects_pb2 import Network
from swarm_api.standalone_pb2 import ClusterContainer

from swarm_manager.http.docker.translate.container_state import status_text
from swarm_manager.http.docker.translate.containers import container_summary, spec_of

_MAX_KEPT_BYTES = 16 * 2**20
_encode = json.JSONEncoder(separators=(",", ":")).encode


class KeptEntries:
    """Entries without their status, by a digest of all that they were made of.

    So none can be out of date, or show a caller more than the door has just told that caller.
    """

    def __init__(self) -> None:
        self.texts: dict[bytes, str] = {}
        self._size_bytes = 0

    def add(self, key: bytes, text: str) -> None:
        """Keep an entry. When there are too many, begin again."""
        if self._size_bytes > _MAX_KEPT_BYTES:
            self.texts.clear()
            self._size_bytes = 0
        self.texts[key] = text
        self._size_bytes += len(text)


class Listing:
    """Writes the entries of one answer."""

    def __init__(self, kept: KeptEntries, networks: Mapping[str, Network], now_ns: int) -> None:
        self._kept = kept
        self._networks = networks
        self._now_ns = now_ns

    def entry(self, container: ClusterContainer) -> str:
        """Return a container's entry as JSON."""
        key = self._key(container)
        if (text := self._kept.texts.get(key)) is None:
            summary = container_summary(container, self._networks, self._now_ns)
            del summary["Status"]  # it changes with the time
            text = _encode(summary).removesuffix("}")
            self._kept.add(key, text)
        return f'{text},"Status":{_encode(status_text(container, self._now_ns))}}}'

    def _key(self, container: ClusterContainer) -> bytes:
        digest = hashlib.sha256(container.SerializeToString(deterministic=True))
        network_ids = [wanted.target for wanted in spec_of(container).networks]
        network_ids += [joined.network_id for joined in container.task.networks]
        for network in map(self._networks.get, network_ids):
            digest.update(b"/" if network is None else b"/%d" % network.meta.version.index)
        return digest.digest()
