"""The data of which no target has a backup."""

from collections.abc import Iterable, Iterator

from swarm_api.backups_pb2 import UnprotectedData
from swarm_api.kinds import VOLUME, name_of
from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_NONE, SEVERITY_WARNING, Judgement, Repair
from swarm_api.specs_pb2 import BackupPolicy

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.backups.policies import Covered, target_of, with_defaults
from swarm_manager.core.backups.restore_places import is_away
from swarm_manager.core.backups.runs import current_series, obstacles
from swarm_manager.core.backups.verdict import verdict_of
from swarm_manager.core.data.copies import place_of
from swarm_manager.core.schedule.copy_backups import has_backup
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones, only_utc


def unprotected_data(
    view: View, copies: Iterable[Covered], allowed: Grants, now_s: int = 0, zones: Zones = only_utc
) -> Iterator[UnprotectedData]:
    """Yield those of the copies that a user may see, and that no restore could bring back."""
    for covered in copies:
        if covered.series and has_backup(view, covered.series):
            continue
        owner = current_series(view, covered, "", 0).spec.owner
        if allowed.may("get", VOLUME.noun, owner):
            yield UnprotectedData(
                volume=name_of(covered.volume),
                node_name=place_of(view, covered.copy),
                verdict=_judgement(view, covered, now_s, zones),
                repair=_repair(view, covered, owner),
            )


def _judgement(view: View, covered: Covered, now_s: int, zones: Zones) -> Judgement:
    if covered.opted_out:
        return Judgement(severity=SEVERITY_NONE, state="opted out", reason="Its service says that it needs none.")
    if is_away(view, covered.copy):
        return Judgement(severity=SEVERITY_ERROR, state="out of reach", reason="Its node is away, or has lost it.")
    if not covered.service:
        return Judgement(severity=SEVERITY_WARNING, state="unused", reason="No service mounts it.")
    if covered.policy is None:
        return Judgement(severity=SEVERITY_WARNING, state="not scheduled", reason="It has no x-backup.")
    if target_of(view, covered.policy) is None:
        return Judgement(severity=SEVERITY_ERROR, state="no target", reason="The cluster has no target for it.")
    judgement = Judgement(severity=SEVERITY_NONE, state="scheduled", reason="It waits for its next backup.")
    if covered.series is None:
        return judgement
    verdict = verdict_of(view, covered.series, covered, now_s, zones).judgement
    return judgement if verdict.state == judgement.state else verdict


def _repair(view: View, covered: Covered, owner: str) -> Repair | None:
    if covered.opted_out or any(obstacles(view, covered)):
        return None
    if target_of(view, covered.policy or with_defaults(view, BackupPolicy())) is None:
        return Repair(action=Repair.ACTION_SET_BACKUP_TARGETS)
    return Repair(action=Repair.ACTION_BACK_UP, target=name_of(covered.volume), owner=owner)
