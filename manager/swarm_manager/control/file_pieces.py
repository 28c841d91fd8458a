"""Completes a deploy that names its files by digests (`swarm_api.spec._outlines`).

A piece comes from what the stack has stored, or from SendFilePieces.  Sent pieces are no state: they wait in the
leader's memory, for the caller and the stack that they came with.  When that memory is full, the team that has the
most of it loses its oldest pieces.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property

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
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.servicers import ServicerBase

_MAX_DEPLOY_BYTES = 24 * 2**20  # as for a request that has its files
_MAX_WAITING_BYTES = 4 * _MAX_DEPLOY_BYTES
_MAX_UPLOADS = 256
_ENTRY_BYTES = 128  # what Python needs for a piece, besides its data
_KEEP_S = 600.0  # for a build between the dry run and the deploy, or for a user who tries again


@dataclass(slots=True)
class _Upload:
    expiry: asyncio.TimerHandle
    team: tuple[str, str]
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
        self._keep(
            view, request.stack, self._take(request.stack) | {digest_of(piece): piece for piece in request.pieces}
        )

    async def complete(self, view: View, request: DeployStackRequest) -> DeployStackRequest | DeployStackResponse:
        """Return the request with the data of its configs, or the answer that asks for the missing pieces."""
        if not request.outlines:
            return request
        digests = digests_in(request.outlines)
        wanted = dict.fromkeys(digests)
        pieces = {digest: piece for digest, piece in self._take(request.name).items() if digest in wanted}
        self._keep(view, request.name, dict(pieces))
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

    def forget_all(self, stack: str) -> None:
        """Drop every caller's pieces for a stack whose files are deleted."""
        for key in [key for key in self._uploads if key[1] == stack]:
            self._drop(key)

    def _take(self, stack: str) -> dict[bytes, bytes]:
        return self._drop((caller().id, stack))

    def _drop(self, key: tuple[str, str]) -> dict[bytes, bytes]:
        upload = self._uploads.pop(key, None)
        if upload is None:
            return {}
        upload.expiry.cancel()
        return upload.pieces

    def _keep(self, view: View, stack: str, pieces: dict[bytes, bytes]) -> None:
        if not pieces:
            return
        key = (caller().id, stack)
        expiry = asyncio.get_running_loop().call_later(_KEEP_S, self._drop, key)
        size_bytes = sum(len(piece) + _ENTRY_BYTES for piece in pieces.values())
        self._uploads[key] = _Upload(expiry, _team(view, stack), pieces, size_bytes)
        self._trim(_MAX_WAITING_BYTES, lambda upload: upload.size_bytes)
        self._trim(_MAX_UPLOADS, lambda _: 1)

    def _trim(self, limit: int, cost_of: Callable[[_Upload], int]) -> None:
        """Drop the oldest upload of the team with the highest cost, until all costs together are within the limit."""
        while sum(map(cost_of, self._uploads.values())) > limit:
            costs: Counter[tuple[str, str]] = Counter()
            for upload in self._uploads.values():
                costs[upload.team] += cost_of(upload)
            largest = max(costs, key=costs.__getitem__)
            self._drop(next(key for key, upload in self._uploads.items() if upload.team == largest))


class PiecesServicer(ServicerBase):
    """A servicer whose RPCs share the waiting pieces."""

    @cached_property
    def _pieces(self) -> FilePieces:
        return FilePieces()


def _team(view: View, stack: str) -> tuple[str, str]:
    """Return whose share the caller's pieces count against. All users and follows of a namespace have one share."""
    namespace = grants(view).namespace_for(stack)
    return ("namespace", namespace) if namespace else ("user", caller().id)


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
