"""The defaults and the rules of backup policies."""

from collections.abc import Iterator

from google.protobuf.duration_pb2 import Duration

from swarm_api.spec.crontab import CrontabError, parse_crontab
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.written_data import is_local
from swarm_api.specs_pb2 import BackupPolicy, BackupRetention, ClusterSpec, Hook, ServiceSpec
from swarm_api.text.enums import is_never
from swarm_api.types_pb2 import Mount

COMMANDS = ("dump", "load", "before", "after")
MAX_KEPT = 1000  # backups of one copy on one target: their records are in the managers' memory
DEFAULT_POLICY = BackupPolicy(
    schedule="0 3 * * *", keep=BackupRetention(last=3, daily=7, weekly=4, monthly=6), timeout=Duration(seconds=6 * 3600)
)
_LONGEST_S = 30 * 86400


def commands_of(policy: BackupPolicy) -> dict[str, Hook]:
    """Return the commands that the policy has, by their keys."""
    return {field.name: value for field, value in policy.ListFields() if field.name in COMMANDS}


def runs_commands(policy: BackupPolicy) -> bool:
    """Say whether a backup runs commands in a task: the policy's own, or those of its database."""
    return bool(policy.database or commands_of(policy))


def pauses_briefly(policy: BackupPolicy) -> bool:
    """Say whether the policy stores files by the default rule: live, with a short pause if they change meanwhile.

    An automatic restore takes no doubtful backup. So `restore_after` has to come with a consistency, and in specs from
    before that rule it stands for `live`.
    """
    return not has_method(policy) and not policy.HasField("restore_after")


def has_method(policy: BackupPolicy) -> bool:
    """Say whether the policy has a consistency or a dump."""
    return bool(policy.consistency or policy.stays_live or policy.database or policy.HasField("dump"))


def may_add_files(policy: BackupPolicy) -> bool:
    """Say whether a policy with all defaults stores a database's files of one moment where its dump is not enough."""
    return bool(policy.database) and not policy.stays_live


def without_commands(policy: BackupPolicy) -> BackupPolicy:
    """Return a copy of the policy that has no commands."""
    return BackupPolicy(**{field.name: value for field, value in policy.ListFields() if field.name not in COMMANDS})


def set_tests(policy: BackupPolicy, text: str) -> None:
    """Give the policy a schedule of test restores, or none at all for "never". An empty text leaves the default."""
    policy.never_tested = is_never(text)
    policy.test_schedule = "" if policy.never_tested else text


def service_backup_problems(spec: ServiceSpec) -> Iterator[str]:
    """Yield a sentence for each fault in the policies of a service."""
    mounts = {mount.target: mount for mount in spec.task.container.mounts}
    for backup in spec.backups:
        subject, mount = f"The backup of {backup.path[:200]!r}", mounts.pop(backup.path, None)
        if mount is None:
            yield f"{subject} needs a mount of its own at that path; add the mount, or drop its x-backup."
        elif not backup.policy.disabled and not _has_own_files(mount):
            yield f"{subject} needs a local volume without driver options, or a data folder without templates."
        elif backup.policy.replicated and not _has_one_name(mount):
            yield f"{subject} is 'replicated', which needs a named volume without templates."
        yield from _problems(subject, backup.policy)


def default_backup_problems(spec: ClusterSpec) -> Iterator[str]:
    """Yield a sentence for each fault in the cluster's policy."""
    policy = spec.backup
    if runs_commands(policy) or policy.consistency or policy.disabled or policy.HasField("restore_after"):
        yield "The default backup takes only a target, schedules, retention and a timeout; put the rest in x-backup."
    yield from _problems("The default backup", policy)


def _has_own_files(mount: Mount) -> bool:
    if mount.type == Mount.TYPE_VOLUME:
        return (is_local(mount) or not mount.source) and not mount.volume_driver_opts
    return bool(data_folder(mount)) and "{{" not in mount.source


def _has_one_name(mount: Mount) -> bool:
    return mount.type == Mount.TYPE_VOLUME and bool(mount.source) and "{{" not in mount.source


def _problems(subject: str, policy: BackupPolicy) -> Iterator[str]:
    for expression in filter(None, (policy.schedule, policy.test_schedule)):
        try:
            parse_crontab(expression)
        except CrontabError as error:
            yield f"{subject} has a wrong schedule. {error}"
    kept = sum(count for _, count in policy.keep.ListFields())
    if policy.HasField("keep") and not 0 < kept <= MAX_KEPT:
        yield f"{subject} keeps {kept} backups; keep from 1 to {MAX_KEPT}."
    for field, value in policy.ListFields():
        if isinstance(value, Duration) and not 0 < value.seconds <= _LONGEST_S:
            yield f"{subject} needs a {field.name} between 1 second and 30 days."
    commands = commands_of(policy)
    for key, hook in commands.items():
        if not any(hook.command) or hook != Hook(command=hook.command):
            yield f"{subject} needs a command as {key!r}, and nothing else: it runs as the container's user."
    if policy.database not in BackupPolicy.Database.values():
        yield f"{subject} has an unknown database; use postgres, mysql or redis."
    elif policy.database and (policy.consistency or commands.keys() & {"dump", "load"}):
        yield f"{subject} names a database, which has its own commands; drop 'dump', 'load' and 'consistency'."
    elif "load" in commands and "dump" not in commands:
        yield f"{subject} has 'load' but nothing to load; add 'dump'."
    if policy.replicated and "load" not in commands:
        yield f"{subject} is 'replicated', so it needs your own 'dump', and a 'load' that reaches all replicas."
    if policy.replicated and policy.HasField("restore_after"):
        yield f"{subject} is 'replicated', so a lost node needs no restore; drop 'restore_after'."
    if policy.consistency not in BackupPolicy.Consistency.values():
        yield f"{subject} has an unknown consistency; use live, pause or stop."
    elif (policy.consistency and "dump" in commands) or (policy.consistency == policy.CONSISTENCY_STOP and commands):
        yield f"{subject} cannot run a command in a paused or stopped task; drop the command or the consistency."
