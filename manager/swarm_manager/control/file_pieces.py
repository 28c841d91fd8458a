"""Completes a deploy that names its files by digests (`swarm_api.spec._outlines`).

A piece comes from what the stack has stored, or from SendFilePieces.  Sent pieces are no state: they wait in the
leader's memory, for the caller and the stack that they came with.
"""

import asyncio
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field

from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse, SendFilePiecesRequest
from swarm_api.kinds import CONFIG, SERVICE, STACK, name_of
from swarm_api.spec._outlines import PIECE_BYTES, Pieces, data_of, digest_of, digests_in, pieces_of
from swarm_api.spec.archives import archives_of, is_part
from swarm_api.specs_pb2 import ConfigSpec

from swarm_manager.control.data_objects import require_comparison
from swarm_manager.control.permitted import require
from swarm_manager.core.project_files.deployed_folders import kept_folders, mounted_folders
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, DeniedError
from swarm_manager.rpc.auth import caller

_MAX_DEPLOY_BYTES = 24 * 2**20  # as for a request that has its files
_MAX_WAITING_BYTES = 4 * _MAX_DEPLOY_BYTES
_MAX_UPLOADS = 256
_ENTRY_BYTES = 128  # what Python needs for a piece, besides its data
_KEEP_S = 600.0  # for a build between the dry run and the deploy, or for a user who tries again


@dataclass(slots=True)
class _Upload:
    expiry: asyncio.TimerHandle
    pieces: dict[bytes, bytes] = field(default_factory=dict)
    size_bytes: int = 0


class FilePieces:
    """The pieces that wait for their deploys."""

    def __init__(self) -> None:
        self._uploads: dict[tuple[str, str], _Upload] = {}  # by caller and stack, the last one used at the end

    def receive(self, view: View, request: SendFilePiecesRequest) -> None:
        """Keep the pieces for the caller's next deploy of the stack."""
        require(view, ["update", "create"], STACK.noun, request.stack)
        if any(len(piece) > PIECE_BYTES for piece in request.pieces):
            raise BadRequestError(f"A piece of a file may have at most {PIECE_BYTES // 1024} KiB.")
        self._keep(request.stack, self._take(request.stack) | {digest_of(piece): piece for piece in request.pieces})

    async def complete(self, view: View, request: DeployStackRequest) -> DeployStackRequest | DeployStackResponse:
        """Return the request with the data of its configs, or the answer that asks for the missing pieces."""
        if not request.outlines:
            return request
        require(view, ["update", "create"], STACK.noun, request.name)
        digests = digests_in(request.outlines)
        wanted = dict.fromkeys(digests)
        pieces = {digest: piece for digest, piece in self._take(request.name).items() if digest in wanted}
        self._keep(request.name, dict(pieces))
        if len(pieces) < len(wanted):
            pieces |= await asyncio.to_thread(_find, list(_stored_files(view, request.name)), wanted)
        if missing := [digest for digest in wanted if digest not in pieces]:
            return DeployStackResponse(missing_pieces=missing)
        if sum(len(pieces[digest]) for digest in digests) > _MAX_DEPLOY_BYTES:
            raise BadRequestError(f"The files of a deploy may have at most {_MAX_DEPLOY_BYTES // 2**20} MiB.")
        return _with_data(request, pieces)

    def forget(self, stack: str) -> None:
        """Drop the caller's pieces for a stack that has them now."""
        self._take(stack)

    def _take(self, stack: str) -> dict[bytes, bytes]:
        return self._drop((caller().id, stack))

    def _drop(self, key: tuple[str, str]) -> dict[bytes, bytes]:
        upload = self._uploads.pop(key, None)
        if upload is None:
            return {}
        upload.expiry.cancel()
        return upload.pieces

    def _keep(self, stack: str, pieces: dict[bytes, bytes]) -> None:
        if not pieces:
            return
        key = (caller().id, stack)
        expiry = asyncio.get_running_loop().call_later(_KEEP_S, self._drop, key)
        self._uploads[key] = _Upload(expiry, pieces, sum(len(piece) + _ENTRY_BYTES for piece in pieces.values()))
        while self._is_over_limit():
            self._drop(next(iter(self._uploads)))

    def _is_over_limit(self) -> bool:
        size_bytes = sum(upload.size_bytes for upload in self._uploads.values())
        return size_bytes > _MAX_WAITING_BYTES or len(self._uploads) > _MAX_UPLOADS


def _stored_files(view: View, stack: str) -> Iterator[list[ConfigSpec]]:
    """Yield the parts of each of the stack's archives, and each other config, as far as the caller may know them."""
    configs: dict[str, ConfigSpec] = {}
    for config in members_of(view, CONFIG, stack):
        with suppress(DeniedError):
            require_comparison(view, config)
            configs[name_of(config)] = config.spec
    containers = (service.spec.task.container for service in members_of(view, SERVICE, stack))
    mounted = (parts for container in containers for parts in archives_of(container).values())
    archives = {tuple(part.config_name for part in parts) for parts in mounted}
    folders = (*kept_folders(configs).values(), *mounted_folders(view, stack).values())
    archives.update(tuple(folder.parts) for folder in folders)
    yield from ([configs[name] for name in names] for names in archives if names and configs.keys() >= set(names))
    yield from ([config] for config in configs.values() if not is_part(config))


def _find(files: Iterable[list[ConfigSpec]], wanted: Collection[bytes]) -> dict[bytes, bytes]:
    found: dict[bytes, bytes] = {}
    for configs in files:
        with suppress(ValueError):  # someone has changed a part
            named = ((digest_of(piece), piece) for piece in pieces_of(configs, is_archive=is_part(configs[0])))
            found.update((digest, piece) for digest, piece in named if digest in wanted)
    return found


def _with_data(request: DeployStackRequest, pieces: Pieces) -> DeployStackRequest:
    complete = copy_of(request)
    complete.ClearField("outlines")
    data: dict[str, bytes] = {}
    for outline in request.outlines:
        data |= data_of(outline, pieces)
    for config in complete.configs:
        config.data = data.pop(config.annotations.name, config.data)
    return complete
