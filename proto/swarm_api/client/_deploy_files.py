"""Sends a deploy with large files: first without them, and then only the pieces that the leader asks for.

Each call with pieces takes a few seconds on any line.  So no deadline has to cover the whole transfer, and a deploy
that is interrupted goes on with the pieces that have not arrived.
"""

import time
from collections.abc import Callable, Iterator, Sequence

from swarm_api.client.channel import WAIT_BUDGET_S, ManagerConnection
from swarm_api.client.errors import StreamBrokenError
from swarm_api.client.pinning import call_pinning
from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse, SendFilePiecesRequest
from swarm_api.releases import Release
from swarm_api.spec._outlines import PIECE_BYTES, digest_of, outline_of, pieces_of
from swarm_api.spec._single_files import notes_before_finalize, plain_file_offers, without_offers
from swarm_api.spec.archives import PART_BYTES, archives_of
from swarm_api.specs_pb2 import ConfigSpec

#: Takes the bytes that have arrived, and those that have to.
OnSent = Callable[[int, int], object]

_SMALL_BYTES = 32 * 1024  # of all configs; sending them costs less than asking
_CALL_S = 3.0  # the time for which a call is sized
_MAX_GROWTH = 4
_MAX_PIECES = 64  # of a call
_MAX_ROUNDS = 4  # a new leader has none of the pieces


def send_deploy(
    connection: ManagerConnection, request: DeployStackRequest, on_sent: OnSent, on_stored: OnSent
) -> DeployStackResponse:
    """Return the managers' answer to a deploy.  This takes the files out of the request."""
    offers = plain_file_offers(request)
    if not offers or connection.has_version(Release(0, 8)):
        return _send(connection, request, on_sent, on_stored)
    earlier = without_offers(request, offers)
    earlier.ClearField("offers_plain_files")  # the upgrade may be finalized by the time that it arrives
    response = _send(connection, earlier, on_sent, on_stored)
    response.notes.extend(notes_before_finalize(offers))
    return response


def _send(
    connection: ManagerConnection, request: DeployStackRequest, on_sent: OnSent, on_stored: OnSent
) -> DeployStackResponse:
    files_bytes = sum(len(config.data) for config in request.configs)
    pieces = _take_pieces(request) if files_bytes > _SMALL_BYTES else {}
    for sent_rounds in range(_MAX_ROUNDS):
        response: DeployStackResponse = call_pinning(connection, "DeployStack", request, is_slow=sent_rounds > 0)
        while response.unstored_bytes:
            on_stored(max(files_bytes - response.unstored_bytes, 0), files_bytes)
            response = call_pinning(connection, "DeployStack", request, is_slow=True)
        if not response.missing_pieces:
            return response
        _send_pieces(connection, request.name, [pieces[digest] for digest in response.missing_pieces], on_sent)
    raise StreamBrokenError(
        "The managers have lost this deploy's files several times, because their leader changed or other large deploys "
        "took the room; nothing was deployed, so deploy again."
    )


def _take_pieces(request: DeployStackRequest) -> dict[bytes, bytes]:
    """Replace the data of the configs with outlines, and return the pieces by their digests."""
    taken: dict[bytes, bytes] = {}
    configs = {config.annotations.name: config for config in request.configs}
    if len(configs) < len(request.configs):  # the manager refuses that, and says why
        return taken
    for group, pieces in _groups(request, configs):
        request.outlines.append(outline_of(group, pieces))
        taken.update((digest_of(piece), piece) for piece in pieces)
    for name in (name for outline in request.outlines for name in outline.configs):
        configs[name].ClearField("data")
    return taken


def _groups(
    request: DeployStackRequest, configs: dict[str, ConfigSpec]
) -> Iterator[tuple[list[ConfigSpec], list[bytes]]]:
    """Yield the parts of each archive, and then each other config, with their pieces."""
    others = dict(configs)
    for names in dict.fromkeys(_archives(request)):
        parts = [configs[name] for name in names if name in configs]
        is_whole = len(parts) == len(names) and all(len(part.data) == PART_BYTES for part in parts[:-1])
        try:
            pieces = list(pieces_of(parts, is_archive=True)) if is_whole else None
        except ValueError:  # the manager refuses that too
            continue
        if pieces is not None:
            yield parts, pieces
            others = {name: config for name, config in others.items() if name not in names}
    for config in others.values():
        yield [config], list(pieces_of([config], is_archive=False))


def _archives(request: DeployStackRequest) -> Iterator[tuple[str, ...]]:
    """Yield the names of each archive's parts."""
    partial_mounts = [mount for folder in request.sent_folders for mount in folder.partial_mounts]
    archives = [list(mount.files) for mount in (*request.folder_mounts, *partial_mounts)]
    archives += [parts for spec in request.services for parts in archives_of(spec.task.container).values()]
    return (tuple(part.config_name for part in parts) for parts in archives if parts)


def _send_pieces(connection: ManagerConnection, stack: str, pieces: Sequence[bytes], on_sent: OnSent) -> None:
    total_bytes = sum(map(len, pieces))
    sent_bytes, room_bytes = 0, PIECE_BYTES
    request = SendFilePiecesRequest(stack=stack)
    size_bytes = 0
    for number, piece in enumerate(pieces, start=1):
        request.pieces.append(piece)
        size_bytes += len(piece)
        if size_bytes < room_bytes and number < len(pieces):
            continue
        began = time.monotonic()
        connection.call(lambda stub: stub.SendFilePieces, request, WAIT_BUDGET_S)
        growth = _CALL_S / max(time.monotonic() - began, _CALL_S / _MAX_GROWTH)
        room_bytes = min(int(size_bytes * growth), _MAX_PIECES * PIECE_BYTES)
        sent_bytes += size_bytes
        on_sent(sent_bytes, total_bytes)
        request.ClearField("pieces")
        size_bytes = 0
