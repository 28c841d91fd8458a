"""Carries the record of a volume's uploads through a backup, so that the next deploy can apply its checkout.

The record has the names of files, so it must not come to lie among them. It travels as the archive's comment.
"""

import json
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from swarm_worker.volumes.sent_list import LaterFormatError, read_list
from swarm_worker.volumes.upload_records import decoded_record, has_record, read_record, write_record
from swarm_worker.volumes.uploaded_files import forget_other_exchanges


def record_for_backup(folder: Path) -> str:
    """Return what the volume's present uploads have brought, as text; empty if that is not known."""
    with suppress(OSError):  # a container can put anything in the place of the list
        if has_record(folder):
            uploads = read_list(folder).uploads
            record = read_record(folder, uploads)
            return json.dumps({"uploads": uploads, "record": asdict(record)}) if record else ""
    return ""


def restore_record(folder: Path, text: str) -> None:
    """Give a volume that was just restored the record of its backup, if that has one. Raises OSError."""
    try:
        stored = json.loads(text)
        record, uploads = decoded_record(stored["record"]), read_list(folder).uploads
        if uploads != stored["uploads"]:  # a deploy came while the backup ran
            return
    except (ValueError, AttributeError, LookupError, TypeError, RecursionError, LaterFormatError):
        return
    write_record(folder, uploads, record)
    forget_other_exchanges(folder, uploads)
