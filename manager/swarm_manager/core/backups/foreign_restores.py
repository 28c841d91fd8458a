"""A restore of one volume's backup into a volume of another stack, as when staging gets production's data.

It is recorded in the series of the volume that is replaced, so the series that it reads does not change at all.
"""

from collections.abc import Iterator
from pathlib import PurePosixPath

from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.spec._known_databases import database_of_image
from swarm_api.specs_pb2 import BackupPolicy
from swarm_api.states import has_options, is_folder
from swarm_api.text._quoting import shell_word
from swarm_api.text.enums import label
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.backups.databases import dump_stored_with
from swarm_manager.core.backups.implied import data_path
from swarm_manager.core.backups.inner_volumes import inner_series
from swarm_manager.core.backups.loaders import loader_for, with_database
from swarm_manager.core.backups.policies import Covered, copy_of_series, covered_copies, mounts_of
from swarm_manager.core.backups.restore_places import RestoreError, is_away
from swarm_manager.core.backups.restores import Pick, download_of, record_at
from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import place_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def receiving_copy(view: View, source: BackupSeries, volume: Volume, node_id: str) -> Covered:
    """Return the volume's copy, on this node if one is named, that may get the backup; else raise RestoreError."""
    _refuse_unfit(view, source, volume)
    name = name_of(volume)
    copies = [covered for covered in covered_copies(view) if covered.volume.id == volume.id]
    if any(covered.is_replicated for covered in copies):
        remedy = Remedy(action="Download the dump, and load it by hand.", cli="load what 'swarm-cli backups get' gives")
        raise RestoreError(f"The replicas keep {name} equal, so no one copy can be replaced", remedy)
    if not copies:
        remedy = Remedy(
            action="Start its service, or remove it and restore into a new volume of that name.",
            cli=f"start its service, or remove it and restore with --as {name}",
        )
        raise RestoreError(f"No task has had {name} yet", remedy)
    chosen = [covered for covered in copies if node_id in ("", covered.copy.node_id)]
    if len(chosen) != 1:
        places = ", ".join(sorted(place_of(view, covered.copy) for covered in copies))
        remedy = Remedy(action="Choose the node of the copy to replace.", cli="name the copy to replace with --node")
        raise RestoreError(f"The data of {name} are on {places}", remedy)
    (receiver,) = chosen
    if is_away(view, receiver.copy):
        place = place_of(view, receiver.copy)
        giving_up = f"swarm-cli volume rm --force --node {place} {shell_word(name)}"
        remedy = Remedy(
            action="Bring them back, or give them up, and restore again.",
            cli=f"bring them back, or start empty with '{giving_up}', and restore again",
        )
        raise RestoreError(f"The data of {name} on {place} are out of reach", remedy)
    return receiver


def _refuse_unfit(view: View, source: BackupSeries, volume: Volume) -> None:
    name = name_of(volume)
    if name == name_of(source):
        remedy = Remedy(action="Restore them in place.", cli="leave out --into")
        raise RestoreError(f"These are the backups of {name} itself", remedy)
    if is_folder(volume) or has_options(volume):
        remedy = Remedy(action="Restore into a new volume.", cli="make a new one with --as NAME")
        raise RestoreError(f"Only a plain volume can be replaced, and {name} is none", remedy)
    original = view.named(VOLUME, name_of(source)) or Volume()
    if shared := _services_with(volume) & _services_with(original):
        remedy = Remedy(
            action="Choose a volume of another stack, or a new one.",
            cli="name a volume of another stack, or a new one with --as NAME",
        )
        raise RestoreError(f"Service {min(shared)} has both {name_of(source)} and {name}", remedy)


def _services_with(volume: Volume) -> set[str]:
    return {service for copy in volume.data for service in services_of(copy)}


def foreign_record(
    view: View, source: BackupSeries, receiver: Covered, at_s: int, snapshot_id: str, pick: Pick
) -> BackupRecord:
    """Return the backup to restore, or raise RestoreError. Of a database it is a dump: its files have its passwords."""
    record = record_at(view, source, at_s, snapshot_id, pick)
    if record.is_dump:
        return record
    if not snapshot_id and dump_stored_with(source, record):
        return record_at(view, source, snapshot_id=record.dump_id)  # both were stored by one run
    if inner_series(view, source):
        raise RestoreError(
            f"Some files of {name_of(source)} are in an anonymous volume inside its mount; give that path a named "
            "volume in both stacks."
        )
    if not (record.dump_id or _database_in(view, copy_of_series(view, source)) or _database_in(view, receiver)):
        return record
    problem = f"This backup of {name_of(source)} has a database's files, with its passwords"
    dumps = copy_of(source)
    del dumps.records[:]
    dumps.records.extend(other for other in source.records if other.is_dump and other.taken_s <= record.taken_s)
    if not dumps.records:
        raise RestoreError(f"{problem}; name its 'database' in x-backup, and take a backup while it runs.")
    if snapshot_id or pick is Pick.UNDISPUTED:
        remedy = Remedy(
            action="Choose the dump before it.",
            cli=f"restore the dump before it with --snapshot {dumps.records[-1].snapshot_id}",
        )
        raise RestoreError(problem, remedy)
    return record_at(view, dumps)


def foreign_restore(view: View, source: BackupSeries, record: BackupRecord, receiver: Covered) -> BackupRestore:
    """Return what tells this restore from one of the receiver's own backups; raise RestoreError if none can load it."""
    restore = BackupRestore(from_series_id=source.id, snapshot_id=record.snapshot_id)
    if not record.is_dump:
        return restore
    name, subject = name_of(receiver.volume), f"The backup of {name_of(source)} is a dump"
    if view.named(SERVICE, receiver.service) is None:
        raise RestoreError(f"{subject}, and no service has {name} to load it; deploy its stack first.")
    original = copy_of_series(view, source)
    dumped, own = record.database or _database_of(original), _database_of(receiver)
    running = _database_in(view, receiver)
    if dumped and running and dumped != running:
        theirs, ours = label(BackupPolicy.Database, dumped), label(BackupPolicy.Database, running)
        raise RestoreError(f"{subject} of {theirs}, and {receiver.service} runs {ours}; name another volume.")
    is_by_own_command = not dumped and _has_load(original)
    if (is_by_own_command and own) or not (dumped or _has_load(receiver)):
        raise RestoreError(f"{subject} that {receiver.service} cannot load; give {name} the x-backup that has made it.")
    if dumped or own:
        restore.database = dumped or own
    if loader_for(view, with_database(view, receiver, restore.database), receiver.copy.node_id) is None:
        cause = f"{subject}, and {receiver.service} cannot load it into {name} by itself, without a network"
        raise RestoreError(cause, download_of(source, record))
    return restore


def foreign_warnings(source: BackupSeries, record: BackupRecord, restore: BackupRestore) -> Iterator[str]:
    """Say what the user agrees to."""
    yield f"{restore.volume} gets the data of {name_of(source)}. Its old files are set aside on its node."
    if not restore.database:
        kind = "this dump has" if record.is_dump else "these files have"
        yield f"Any passwords that {kind} come along, and take the place of those in {restore.volume}."


def _database_of(covered: Covered | None) -> "BackupPolicy.Database.ValueType":
    return (covered.policy if covered and covered.policy else BackupPolicy()).database


def _database_in(view: View, covered: Covered | None) -> "BackupPolicy.Database.ValueType":
    """Return whose files the copy has: by its policy or, as it may take no dumps, by its service's image."""
    service = view.named(SERVICE, covered.service) if covered else None
    if covered is None or service is None or _database_of(covered):
        return _database_of(covered)
    path = data_path(service.spec)
    mounts = mounts_of(covered.service, service.spec.task, covered.volume)
    has_data = any(PurePosixPath(path).is_relative_to(mount.target) for mount in mounts)
    return database_of_image(service.spec) if has_data else BackupPolicy.DATABASE_UNSPECIFIED


def _has_load(covered: Covered | None) -> bool:
    return bool(covered and covered.policy and covered.policy.load.command)
