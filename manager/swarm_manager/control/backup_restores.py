"""Decides what a request restores from targets, and where (`core/backups/restores.py`)."""

import asyncio
import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import replace

from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_restores_pb2 import (
    PlannedRestore,
    RestoreBackupsRequest,
    RestoreBackupsResponse,
    TestBackupsRequest,
    TestBackupsResponse,
)
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.ids import ID_LENGTH, new_id
from swarm_api.kinds import BACKUP_TARGET, NODE, VOLUME, name_of, permission_noun
from swarm_api.objects_pb2 import Volume
from swarm_api.specs_pb2 import VolumeSpec
from swarm_api.states import is_folder
from swarm_api.types_pb2 import Annotations, Remedy

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.checks.volume_checks import refuse_removed, target_node
from swarm_manager.control.permitted import find, may_be_privileged, require, sees
from swarm_manager.control.writes import rehearse, write
from swarm_manager.core.backups.accounting import account_for, unread_targets, without_backup
from swarm_manager.core.backups.anonymous import inner_volume_warnings, unmounted_warnings
from swarm_manager.core.backups.databases import loaded_dump
from swarm_manager.core.backups.doubts import restore_warnings
from swarm_manager.core.backups.foreign_restores import (
    foreign_record,
    foreign_restore,
    foreign_warnings,
    receiving_copy,
)
from swarm_manager.core.backups.inner_folders import inner_folders
from swarm_manager.core.backups.inner_volumes import inner_series
from swarm_manager.core.backups.loaders import loads_live
from swarm_manager.core.backups.moments import mismatch_warnings, series_of_moment, skipped_moments
from swarm_manager.core.backups.policies import Covered, covered_copies, series_named
from swarm_manager.core.backups.restore_places import (
    RestoreError,
    choose_node,
    destinations,
    is_away,
    is_up,
    misfits,
    mounted_together,
    names_of_place,
    old_copy_warnings,
)
from swarm_manager.core.backups.restored_state import is_reading_targets
from swarm_manager.core.backups.restores import (
    Pick,
    begin,
    lacks_dump,
    needs_no_restore,
    record_at,
    refuse_second,
)
from swarm_manager.core.backups.runs import current_series
from swarm_manager.core.backups.unattended import with_test
from swarm_manager.core.data.copies import Copy
from swarm_manager.core.data.project_folders import superseding_volume
from swarm_manager.core.data.shown_names import backup_name
from swarm_manager.core.schedule.copy_backups import has_backup
from swarm_manager.core.state.node_names import former_name
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import AlreadyExistsError, BadRequestError, NotFoundError, RefusedError
from swarm_manager.rpc.authorization import grants, sees_volumes
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import first_few

_READING_S = 100  # for which a request waits while a restored cluster reads its targets
_POLL_INTERVAL_S = 0.2
_MAX_ERROR_LENGTH = 2500  # it must fit into the status of a call
_BYTES_AT_ONCE = 2**20  # of the series, which must fit into an entry of the log
_LIST_THEM = Remedy(action="Choose data that have one.", cli="'swarm-cli backups ls' lists them", rpc="ListBackups")


class BackupRestoresRpcs(ServicerBase):
    """Every RPC of backup_restores.proto."""

    async def RestoreBackups(self, request: RestoreBackupsRequest) -> RestoreBackupsResponse:
        """Ask the leader's loop for restores."""
        if request.all == bool(request.volume or request.from_node):
            raise BadRequestError("Choose what to restore: a volume, the data of a node, or all lost data.")
        if request.as_name and not request.volume:
            raise BadRequestError("Only one volume can be restored under a new name; name that volume.")
        if request.snapshot_id and (request.at_s or not request.volume):
            raise BadRequestError("A snapshot is one backup of one volume; name that volume, and give no time.")
        if request.alone and (request.together or not request.volume):
            raise BadRequestError("Only a named volume is restored alone; name it, and do not ask for the others too.")
        if request.together and request.as_name:
            raise BadRequestError("Only one volume can be restored under a new name; do not ask for the others too.")
        if request.into and (request.as_name or request.together or request.live or not request.volume):
            raise BadRequestError(
                "Only one named volume goes into another, whose service stops for it; give no new name, and ask "
                "neither for the others nor for a live load."
            )

        def decide(view: Snapshot, changes: ChangeSetBuilder) -> RestoreBackupsResponse:
            return _Plan(view, changes, request).decide()

        await self._wait_for_targets()
        if request.dry_run:
            return await rehearse(self._store, decide)
        return await write(self._store, request, RestoreBackupsResponse, decide)

    async def _wait_for_targets(self) -> None:
        for _ in range(round(_READING_S / _POLL_INTERVAL_S)):
            if not is_reading_targets(self._store.snapshot):
                return
            await asyncio.sleep(_POLL_INTERVAL_S)
        raise RefusedError("The restored cluster still looks for newer backups in its targets; try again in a minute.")

    async def TestBackups(self, request: TestBackupsRequest) -> TestBackupsResponse:
        """Ask the leader's loop for test restores."""

        def decide(view: Snapshot, changes: ChangeSetBuilder) -> TestBackupsResponse:
            reply = TestBackupsResponse()
            names = {backup_name(view, text, sees_volumes(view)) for text in request.volumes}
            chosen = [series for series in filter(sees(view), view.backup_series.values()) if has_backup(view, series)]
            if missing := names - set(map(name_of, chosen)):
                raise NotFoundError(f"There is no backup of {min(missing)[:200]!r}", _LIST_THEM)
            named = (series for series in chosen if name_of(series) in names)
            of_files = [series for series in named if loaded_dump(series, series.records[-1]) is None]
            names.update(name_of(inner) for series in of_files for inner in inner_series(view, series))
            for series in chosen:
                if name_of(series) in names or (not names and _may_update(view, series)):
                    require(view, ["update"], VOLUME.noun, series.spec.owner)
                    # A default test is replaced: it may be of an older dump, and may end without a result.
                    joined_id = "" if series.test.is_default else series.test.id
                    reply.test_ids[series.id] = joined_id or new_id()
                    if not joined_id:
                        changes.update(with_test(view, series, reply.test_ids[series.id]))
            if not reply.test_ids:
                raise RefusedError("There is no backup to test; take one first.")
            return reply

        return await write(self._store, request, TestBackupsResponse, decide)


def named_series(view: View, name: str, node: str, snapshot_id: str = "") -> BackupSeries:
    """Return the backups that the caller means by a volume or folder and, if needed, a node or a snapshot."""
    name = backup_name(view, name, sees_volumes(view))
    named = [series for series in filter(sees(view), series_named(view, name)) if series.records]
    chosen = [series for series in named if node in ("", series.spec.node_id, series.spec.node_name)]
    chosen = chosen or [series for series in named if node == former_name(view, series.spec.node_id)]
    holding = [series for series in chosen if any(record.snapshot_id == snapshot_id for record in series.records)]
    chosen = holding or chosen
    if not chosen:
        where = f" on {node[:200]!r}" if named else ""
        raise NotFoundError(f"There is no backup of {name[:200]!r}{where}", _LIST_THEM)
    if len({series.spec.node_id for series in chosen}) > 1:
        nodes = first_few([series.spec.node_id if node else series.spec.node_name for series in chosen])
        remedy = Remedy(action="Name one of these nodes.", cli="name one of these with --from-node")
        raise RefusedError(f"There are backups of {name} on {nodes}", remedy)
    return max(chosen, key=lambda series: series.since_s)


def _volume_to_replace(view: View, text: str) -> Volume:
    name = backup_name(view, text, sees_volumes(view))
    require(view, ["update"], VOLUME.noun, name)
    volume = view.named(VOLUME, name)
    if volume is None:
        remedy = Remedy(
            action="Deploy its stack first, or restore into a new volume.",
            cli="deploy its stack first, or restore into a new volume with --as NAME",
        )
        raise NotFoundError(f"There is no volume {name[:200]!r}", remedy)
    refuse_removed(volume)
    return volume


def _may_update(view: View, series: BackupSeries) -> bool:
    return grants(view).may("update", VOLUME.noun, series.spec.owner)


def _plan_id(view: View, restores: Sequence[PlannedRestore]) -> str:
    """Digest what a user confirms. It covers the restores before, so that no plan can be carried out twice."""
    facts = []
    for planned in restores:
        before = view.backup_series.get(planned.series_id, BackupSeries()).restore.id
        facts.append((planned.volume, planned.record.snapshot_id, planned.node_name, planned.overwrites, before))
    # As long as an id, so that a dry run and its restore reach _BYTES_AT_ONCE at the same point.
    return hashlib.sha256(repr(sorted(facts)).encode()).hexdigest()[:ID_LENGTH]


def _pick(request: RestoreBackupsRequest) -> Pick:
    return Pick.LAST_GOOD if request.last_good else Pick.UNDISPUTED


def _nearest(view: View, series: BackupSeries, wanted: BackupRecord) -> BackupRecord:
    """Return the backup that was taken closest to another one; a doubtful one only if there is no other."""
    stored = (record for record in reversed(series.records) if record.target_id in view.backup_targets)
    return min(
        stored, key=lambda record: (bool(record.doubts) and not wanted.doubts, abs(record.taken_s - wanted.taken_s))
    )


def _joined(sentences: list[str]) -> str:
    text = sentences[0]
    for shown, sentence in enumerate(sentences[1:], 1):
        if len(text) + len(sentence) > _MAX_ERROR_LENGTH:
            return f"{text} There are {len(sentences) - shown} more; 'swarm-cli backups ls' lists all data."
        text += f" {sentence}"
    return text


class _Plan:
    """Collects the restores of one request."""

    def __init__(self, view: View, changes: ChangeSetBuilder, request: RestoreBackupsRequest) -> None:
        self._view, self._changes, self._request = view, changes, request
        self._reply, self._taken = RestoreBackupsResponse(), destinations(view)
        self._snapshot_id = request.snapshot_id
        self._inner_snapshot_ids: dict[str, str] = {}  # by series, for those that share no moment with the named one
        self._stored_plan_id = request.confirmed_plan or new_id()

    def decide(self) -> RestoreBackupsResponse:
        """Begin all that can be restored; raise RefusedError if that is nothing."""
        request, reply = self._request, self._reply
        if request.into:
            try:
                self._add_foreign()
            except RestoreError as error:
                raise RefusedError(error.cause, error.remedy) from None
        else:
            self._add_own()
        reply.is_harmless = bool(request.as_name) and not request.force
        reply.plan_id = _plan_id(self._view, reply.restores)
        self._refuse_unconfirmed()
        return reply

    def _add_foreign(self) -> None:
        """Begin the restore into a volume that the backups are not of."""
        view, request = self._view, self._request
        source = named_series(view, request.volume, request.from_node, request.snapshot_id)
        require(view, ["use"], VOLUME.noun, source.spec.owner)  # as for reading the backup
        volume = _volume_to_replace(view, request.into)
        receiver = receiving_copy(view, source, volume, target_node(view, request.node) if request.node else "")
        refuse_second([receiver])
        record = foreign_record(view, source, receiver, request.at_s, request.snapshot_id, _pick(request))
        asked = foreign_restore(view, source, record, receiver)
        asked.id, asked.plan_id, asked.node_id = new_id(), self._stored_plan_id, receiver.copy.node_id
        asked.started_s = self._changes.wall_ns // SECOND_NS
        # The plan names the series, so one that begins here has the same id in a dry run and its restore.
        fresh_id = hashlib.sha256(f"{volume.id} {asked.node_id}".encode()).hexdigest()[:ID_LENGTH]
        if fresh_id in view.backup_series:
            fresh_id = new_id()
        current = current_series(view, receiver, fresh_id, asked.started_s)
        asked.privileged = may_be_privileged(view, current.spec.owner)
        series = begin(view, replace(receiver, series=current), asked)
        self._changes.update(series)
        self._note_planned(series, record)
        self._reply.warnings.extend(foreign_warnings(source, record, series.restore))
        self._reply.warnings.extend(restore_warnings(source, record, request.at_s))
        self._reply.warnings.extend(inner_volume_warnings(view, series, []))

    def _note_planned(self, series: BackupSeries, record: BackupRecord) -> None:
        self._reply.restores.add(
            series_id=series.id,
            volume=series.restore.volume,
            record=record,
            node_name=self._view.name_of_node(series.restore.node_id),
            restore_id=series.restore.id,
            overwrites=series.restore.replace,
        )

    def _add_own(self) -> None:
        """Begin the restores into the data that were backed up, or into a new volume."""
        request, reply = self._request, self._reply
        for group in [self._named()] if request.volume else mounted_together(self._lost()):
            if self._changes.change_set.ByteSize() > _BYTES_AT_ONCE:
                reply.refusals.append("More data are lost than one command restores; run it again for the rest.")
                break
            try:
                self._add(group)
            except RestoreError as error:
                unnamed = [name_of(covered.volume) for covered in group if name_of(covered.volume) not in str(error)]
                left_out = f" This leaves out {', '.join(unnamed)}." if unnamed and not request.volume else ""
                reply.refusals.append(f"{error}{left_out}")
        if not reply.restores:
            raise RefusedError(_joined([*reply.refusals, *reply.warnings, *reply.in_place]))
        if request.volume and not request.together:
            self._refuse_unnamed()
        if not request.as_name:
            self._mind_inner_folders()
            self._refuse_superseded()
            records = {planned.series_id: planned.record for planned in reply.restores}
            reply.warnings.extend(mismatch_warnings(self._view, records))

    def _refuse_unnamed(self) -> None:
        """Refuse to overwrite the other data of the moment, or to give them less than their latest backup."""
        named, *others = self._reply.restores
        set_back = [
            planned.volume
            for planned in others
            if planned.overwrites or planned.record != self._view.backup_series[planned.series_id].records[-1]
        ]
        if set_back:
            remedy = Remedy(
                action="Restore them together, or this one alone, which may then not match the others.",
                cli="add --together, or --alone if the data need not match",
                rpc="RestoreBackups",
                field="together",
            )
            cause = f"A restore of {named.volume} would also set back {first_few(set_back)}"
            why = (
                "as its mount contains other data"
                if self._inner_snapshot_ids
                else "as they were backed up at one moment"
            )
            raise RefusedError(f"{cause}, {why}", remedy)

    def _refuse_superseded(self) -> None:
        """Refuse to restore the volume of a project's folder that no task would get."""
        for planned in self._reply.restores:
            if newer := superseding_volume(self._view, planned.volume):
                remedy = Remedy(
                    action=f"Restore into a new volume and copy what you need, or first give up {newer}.",
                    cli="restore with --as NAME and copy what you need; or, if no one needs its files, take the stack "
                    f"down, run 'swarm-cli volume rm {newer}', and restore again",
                )
                cause = f"No service would get {planned.volume}, because its folder has been written again, in {newer}"
                raise RefusedError(cause, remedy)

    def _mind_inner_folders(self) -> None:
        """Refuse to overwrite other data that lie in a restored folder, or else warn of that."""
        view, planned = self._view, self._reply.restores
        restored = {one.volume for one in planned}
        for outer in (one for one in planned if one.overwrites):
            inner = [found for found in inner_folders(view, outer.volume, outer.node_name) if found[0] not in restored]
            if not inner:
                continue
            seen = sorted({name for name, source in inner if sees(view)(source)})
            cause = f"A restore of {outer.volume} also sets back {first_few(seen) if seen else 'other data'} inside it"
            if not self._request.together:
                remedy = Remedy(
                    action="Restore them together, or restore into a new volume and copy what you need.",
                    cli="add --together, or restore into a new volume with --as NAME",
                    rpc="RestoreBackups",
                    field="together",
                )
                raise RefusedError(cause, remedy)
            self._reply.warnings.append(f"{cause}.")

    def _refuse_unconfirmed(self) -> None:
        request, reply = self._request, self._reply
        snapshots = {planned.record.snapshot_id for planned in reply.restores}
        nodes = {planned.series_id: planned.node_name for planned in reply.restores}
        has_other_snapshots = request.confirmed and set(request.confirmed) != snapshots
        has_other_nodes = request.confirmed_nodes and dict(request.confirmed_nodes) != nodes
        if has_other_snapshots or has_other_nodes:
            raise RefusedError("The backups or the nodes have changed since you confirmed the restore; ask again.")
        if request.confirmed_plan not in ("", reply.plan_id):
            raise RefusedError("The data or their backups have changed since you confirmed the restore; ask again.")

    def _named(self) -> list[Covered]:
        """Return the named data and, unless they are to come alone, the others of their backup's moment."""
        view, request = self._view, self._request
        series = named_series(view, request.volume, request.from_node, request.snapshot_id)
        named = self._destination(series)
        if request.as_name or request.alone:
            return [named]
        try:
            record = record_at(view, series, request.at_s, request.snapshot_id, _pick(request))
        except RestoreError as error:
            raise RefusedError(str(error)) from None
        self._snapshot_id = record.snapshot_id
        others = {other.id for other in series_of_moment(view, record)} - {series.id}
        for inner in inner_series(view, series):
            # A load writes into the present one, unless that is lost.
            is_needed = not record.is_dump or not is_up(view, inner.spec.node_id)
            if is_needed and inner.id not in others:
                self._inner_snapshot_ids[inner.id] = _nearest(view, inner, record).snapshot_id
        return [named, *self._belonging_to(named, others | self._inner_snapshot_ids.keys())]

    def _belonging_to(self, named: Covered, series_ids: set[str]) -> Iterator[Covered]:
        """Yield the data of these series, but for those that have gone to another node or service since."""
        view = self._view
        present = {covered.series.id: covered for covered in covered_copies(view) if covered.series}
        together = mounted_together([named, *(present[key] for key in series_ids & present.keys())])[0]
        for series in (view.backup_series[key] for key in sorted(series_ids)):
            if covered := present.get(series.id):
                belongs = covered in together or not named.copy.node_id
            else:  # a folder is made only for a service that has it
                belongs = not name_of(series).startswith("/")
            if belongs:
                yield self._destination(series)

    def _destination(self, series: BackupSeries) -> Covered:
        view, request = self._view, self._request
        require(view, ["update"], VOLUME.noun, series.spec.owner)
        if not request.as_name:
            for covered in covered_copies(view):
                if covered.series and covered.series.id == series.id:
                    return covered
            if name_of(series).startswith("/"):
                remedy = Remedy(action="Restore it as a volume.", cli="restore it into a new volume with --as NAME")
                raise RefusedError(f"Service {series.spec.owner} no longer has the folder {request.volume}", remedy)
        name = request.as_name or name_of(series)
        refuse_removed(view.named(VOLUME, name) or Volume())
        spec = VolumeSpec(annotations=Annotations(name=name))
        if series.spec.anonymous_target and not request.as_name:  # the engine chose its name
            require(view, ["create"], VOLUME.noun, series.spec.owner)
        else:
            check_spec(spec)
            require(view, ["create"], VOLUME.noun, name)
        is_taken = view.named(VOLUME, name) is not None or any(name == other for other, _ in self._taken)
        if request.as_name and is_taken:
            remedy = Remedy(
                action="Choose another name, or restore into that volume and replace its data.",
                cli=f"choose another name, or replace its data with --into {name}",
            )
            raise AlreadyExistsError(f"A volume named {name} exists already", remedy)
        return Covered(view.named(VOLUME, name) or Volume(spec=spec), Copy(), None, "", series)

    def _lost(self) -> list[Covered]:
        view, node = self._view, self._request.from_node
        lost = []
        for covered in filter(self._is_lost, covered_copies(view)):
            series = current_series(view, covered, "", 0)
            if not _may_update(view, series) or needs_no_restore(view, covered):
                continue
            if has_backup(view, series):
                lost.append(replace(covered, series=series))
            else:
                self._reply.MergeFrom(without_backup(view, covered))
        if not (lost or self._reply.warnings or self._reply.refusals):
            if node and is_up(view, find(view, NODE, node).id):
                raise RefusedError(f"Node {node} is up and has lost no data; name a volume to restore it there.")
            self._reply.refusals.append("No data are out of reach there, so there is nothing to restore.")
        if self._request.all:
            self._account_for_others({covered.series.id for covered in lost if covered.series})
        return lost

    def _account_for_others(self, lost_ids: set[str]) -> None:
        view, reply = self._view, self._reply
        others = (series for series in view.backup_series.values() if series.id not in lost_ids)
        reply.MergeFrom(account_for(view, (series for series in others if _may_update(view, series))))
        reply.refusals.extend(unread_targets(view))
        for target in view.backup_targets.values():
            if grants(view).may("get", permission_noun(BACKUP_TARGET), name_of(target)):
                reply.warnings.extend(target.unaccounted)

    def _is_lost(self, covered: Covered) -> bool:
        node, copy, series = self._request.from_node, covered.copy, covered.series
        if is_away(self._view, copy):
            return node in ("", copy.node_id, *names_of_place(self._view, copy))
        if series is None or not lacks_dump(series):
            return False
        taken_on = [record.node_name for record in series.records[-1:]]
        return node in ("", copy.node_id, series.spec.node_name, *taken_on)

    def _add(self, group: Sequence[Covered]) -> None:
        view, request = self._view, self._request
        refuse_second(group)
        asked = BackupRestore(id=new_id(), started_s=self._changes.wall_ns // SECOND_NS, replace=request.force)
        asked.plan_id = self._stored_plan_id
        asked.node_id = self._node_for(group)
        node, begun = view.name_of_node(asked.node_id), []
        warnings = [f"Node {node} {why}; change the service." for why in misfits(view, group, asked.node_id)]
        for covered in group:
            current = current_series(view, covered, "", 0)
            owner = current.spec.owner
            asked.snapshot_id = self._inner_snapshot_ids.get(current.id, self._snapshot_id)
            asked.privileged = may_be_privileged(view, request.as_name or owner)
            if (
                warnings and is_folder(covered.volume) and not asked.privileged
            ):  # no task of the caller could write there
                raise RestoreError(warnings[0])
            asked.live = request.live
            begun.append(begin(view, covered, asked, request.at_s, _pick(request)))
        for series in begun:
            restore = series.restore
            self._changes.update(series)
            self._taken.add((restore.volume, restore.node_id))
            record = record_at(view, series, snapshot_id=restore.snapshot_id)
            warnings += restore_warnings(series, record, request.at_s)
            warnings += unmounted_warnings(view, series, stops_service=series.id in self._inner_snapshot_ids)
            warnings += inner_volume_warnings(view, series, [other.restore.volume for other in begun])
            if not request.snapshot_id:
                warnings += skipped_moments(series, record, request.at_s)
            self._note_planned(series, record)
            if loads_live(restore):
                warnings.append(
                    f"The dump of {restore.volume} goes into the running task: clients can reach it meanwhile, and a "
                    "load that fails may leave a part of the data."
                )
            warnings += old_copy_warnings(view, restore)
        self._reply.warnings.extend(dict.fromkeys(warnings))

    def _node_for(self, group: Sequence[Covered]) -> str:
        view, first = self._view, group[0]
        wanted = target_node(view, self._request.node) if self._request.node else ""
        if not first.copy.node_id and first.series and is_up(view, first.series.spec.node_id):
            wanted = wanted or first.series.spec.node_id
        announced = self._request.confirmed_nodes.get(first.series.id, "") if first.series else ""
        return choose_node(view, group, self._taken, wanted, announced)
