"""Volumes and their moves."""

import re
from collections.abc import Iterable, Mapping, Sequence

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backups_pb2 import BackupStatus
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Node, Volume, VolumeMove
from swarm_api.states import has_left, is_moving
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import NODE_STATE_DOWN
from swarm_api.volumes_pb2 import VolumeSize

from swarm_cli.render.text import Cell, Column, Table
from swarm_cli.render.units import ago

_COLUMNS = (Column("NAME"), Column("NODES"), Column("USED BY"), Column("DRIVER", rank=2), Column("CREATED", rank=1))
_SIZE_COLUMNS = (Column("NAME"), Column("NODE"), Column("SIZE"))
_RUN_SUFFIX = re.compile(r"_run_[0-9a-f]{6}$")
_STATES = {Volume.NodeData.STATE_MISSING: "missing", Volume.NodeData.STATE_OCCUPIED: "given-up copy"}
_PHASES = {VolumeMove.PHASE_CHECKING: "checking both nodes", VolumeMove.PHASE_STOPPING: "stopping its tasks"}


def shown_name(data: Volume | BackupSeries) -> str:
    """Return the name for people: of an anonymous volume its service and path."""
    return (data.shown_name if isinstance(data, Volume) else data.spec.shown_name) or name_of(data)


def name_cell(data: Volume | BackupSeries) -> Cell:
    """Return that name for a table. Scripts get the engine's."""
    return Cell(shown_name(data), for_scripts=name_of(data))


def absences(nodes: Iterable[Node]) -> dict[str, str]:
    """Return a note for each node that is down or has left, by its id."""
    down = (node for node in nodes if node.status.state == NODE_STATE_DOWN)
    return {node.id: "node left" if has_left(node) else "node down" for node in down}


def volume_table(
    volumes: Iterable[Volume],
    nodes: Mapping[str, str],
    absent: Mapping[str, str] | None = None,
    backups: Sequence[BackupStatus] = (),
    services: Mapping[str, Sequence[str]] | None = None,
) -> Table:
    """One row for each volume; `nodes` are names by id, and `absent` their `absences`.

    `services` are those that use each volume now, by its id. Without them, the rows name all that ever did.
    """
    table = Table([*_COLUMNS, Column("LAST BACKUP")] if backups else _COLUMNS)
    ranked = sorted(backups, key=lambda status: (status.HasField("policy"), status.last_good.taken_s))
    statuses = {(name_of(status.series), status.series.spec.node_id): status for status in ranked}
    replicated = {name_of(status.series): status for status in ranked if status.policy.replicated}
    for one in volumes:
        names = volume_users(one)
        if services is not None and not one.HasField("anonymous"):  # that one has no other name than its service's
            names = {_RUN_SUFFIX.sub("", name) for name in services.get(one.id, ())}
        users = ", ".join(sorted(names))
        if one.HasField("anonymous"):
            is_in_use = bool(one.anonymous.heir) if services is None else one.id in services
            users += f" at {one.anonymous.target}{'' if is_in_use else ', formerly'}"
        driver = f"{one.spec.driver or 'local'} {one.spec.driver_opts.get('type', '')}".strip()
        cells: list[str | Cell] = [
            name_cell(one),
            _places(one, nodes, absent or {}),
            users,
            driver,
            ago(one.meta.created_at),
        ]
        if backups:
            copies = (copy for copy in one.data if copy.state != copy.STATE_OCCUPIED)
            shared = replicated.get(name_of(one))
            judged = [_status_of(copy, statuses.get((name_of(one), copy.node_id)), shared) for copy in copies]
            cells.append(_last_backup(judged))
        table.add(*cells, of=one)
    return table


def _status_of(copy: Volume.NodeData, own: BackupStatus | None, shared: BackupStatus | None) -> BackupStatus:
    """Return the backups that cover a copy. The `shared` ones of replicated data cover all replicas of a service."""
    if shared is not None and _services_of(copy.users) & _services_of(shared.series.spec.users):
        return shared
    return own or BackupStatus()


def _services_of(users: Iterable[str]) -> set[str]:
    return {_RUN_SUFFIX.sub("", user.partition("/")[0]) for user in users}


def _last_backup(copies: Sequence[BackupStatus]) -> str:
    """Show the age of the copy that would lose the most, and the worst verdict unless that is ok."""
    oldest_s = min((status.last_good.taken_s for status in copies), default=0)
    age = ago(Timestamp(seconds=oldest_s)) or "never"
    verdicts = [status.verdict for status in copies if status.verdict.state not in ("", "ok", "scheduled")]
    return f"{age} ({max(verdicts, key=lambda verdict: verdict.severity).state})" if verdicts else age


def volume_users(volume: Volume) -> set[str]:
    """The names of the services that write the volume, or did. A `run` counts as its service."""
    return _services_of(user for data in volume.data for user in data.users)


def size_table(sizes: Sequence[VolumeSize], nodes: Mapping[str, str]) -> Table:
    """One row for each volume on each node."""
    table = Table(_SIZE_COLUMNS)
    for one in sizes:
        text = f"unknown: {one.error}" if one.error else size(one.size_bytes)
        table.add(
            Cell(one.shown_name or one.volume, for_scripts=one.volume),
            nodes.get(one.node_id, one.node_id),
            text,
            of=one,
        )
    return table


def move_text(move: VolumeMove) -> str:
    """How far a move that is under way has come, and what holds it up."""
    copied = f"copied {size(min(move.copied_bytes, move.size_bytes))} of {size(move.size_bytes)}"
    return f"{_PHASES.get(move.phase, copied)}; {move.message}".removesuffix("; ")


def _place(copy: Volume.NodeData, nodes: Mapping[str, str], absent: Mapping[str, str]) -> str:
    if nodes and copy.node_id not in nodes:  # a user who may not list nodes knows none
        return f"{copy.node_name or copy.node_id} (node removed)"
    notes = ", ".join(filter(None, (_STATES.get(copy.state), absent.get(copy.node_id))))
    return nodes.get(copy.node_id, copy.node_id) + (notes and f" ({notes})")


def _places(volume: Volume, nodes: Mapping[str, str], absent: Mapping[str, str]) -> str:
    given_up = (nodes.keys() & volume.given_up_node_ids) - {data.node_id for data in volume.data}
    unused = (Volume.NodeData(node_id=node_id, state=Volume.NodeData.STATE_OCCUPIED) for node_id in given_up)
    text = ", ".join(sorted(_place(data, nodes, absent) for data in (*volume.data, *unused)))
    if is_moving(volume):
        text += f" (to {nodes.get(volume.move.target_node_id, 'a removed node')}: {move_text(volume.move)})"
    if volume.HasField("removal"):
        text += f" (being deleted{volume.removal.message and ': '}{volume.removal.message})"
    for one in volume.leftovers:
        text += f" (leftover on {nodes.get(one.node_id, one.node_id)}{one.message and ': '}{one.message})"
    return text
