"""What a node noticed while it took a backup, for people."""

from collections.abc import Iterator

from swarm_api.backup_state_pb2 import BackupRecord

CHOOSE_CONSISTENCY = (
    "write 'x-backup: {consistency: stop}' for it and the data next to it, which stops their tasks during each backup; "
    "'pause' in place of 'stop' freezes them, and 'live' accepts files that do not match"
)


def remarks_on(record: BackupRecord) -> Iterator[str]:
    """Yield sentences on the files that were not at rest, and the node's warnings."""
    counts = {"changed": record.changed_files, "vanished": record.vanished_files}
    if parts := [f"{count} file{'' if count == 1 else 's'} {verb}" for verb, count in counts.items() if count]:
        yield f"{' and '.join(parts)} during the backup."
    yield from record.warnings
