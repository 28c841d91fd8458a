"""`x-backup` of a volume or a mount as a policy of the service."""

from typing import Any

from google.protobuf.duration_pb2 import Duration

from swarm_api.compose._databases import DATABASES
from swarm_api.compose.load import Project
from swarm_api.compose.pre_start import STEP_OF
from swarm_api.compose.section import Section, Warnings, scalar_text
from swarm_api.compose.volumes import Volume
from swarm_api.spec.backups import COMMANDS, runs_commands, set_tests
from swarm_api.specs_pb2 import BackupPolicy, ServiceSpec
from swarm_api.syntax.quantities import parse_bool, parse_duration
from swarm_api.syntax.retention import parse_retention
from swarm_api.text.enums import is_never, parse_choice
from swarm_api.text.similar_names import closest

BACKUP_KEY = "x-backup"
_TELLING_KEYS = ("target", "schedule", "timezone", "keep", "consistency", "test", "restore_after", "timeout", *COMMANDS)
_KEYS = (*_TELLING_KEYS, "replicated", "database")  # other tools have a key `database` too, so only its value tells


def add_backup(spec: ServiceSpec, project: Project, short: str, volume: Volume, warnings: Warnings) -> None:
    """Add the policy of a mount, else that of its volume's definition."""
    holder, source = Section(volume.keys, volume.position, warnings), str(volume.keys.get("source") or "")
    is_shared = BACKUP_KEY not in holder and volume.keys.get("type", "volume") == "volume" and bool(source)
    if is_shared:
        holder = Section(project.definition("volumes", source), ("volumes", source), warnings)
    elif volume.position[1] != short:  # it is lent by `volumes_from`, and the policy stays the lender's
        return
    if BACKUP_KEY not in holder or STEP_OF in project.defined[short]:
        return
    if _is_for_another_tool(holder.get(BACKUP_KEY)):
        if meant := _meant_value(holder.get(BACKUP_KEY)):
            raise holder.error(
                f"this would make no backup; write '{BACKUP_KEY}: {meant}'", (*holder.position, BACKUP_KEY)
            )
        warnings.refuse_deploy(
            (*holder.position, BACKUP_KEY),
            "makes no backup: for one, write true, postgres, mysql, redis, or a mapping such as {schedule: '@daily'}. "
            "If it is for another tool, give the key another name.",
        )
        return
    path = str(volume.keys.get("target", ""))
    if isinstance(holder.get(BACKUP_KEY), dict):
        section = holder.section(BACKUP_KEY)
    elif _is_database(holder.get(BACKUP_KEY)):
        section = Section({"database": holder.get(BACKUP_KEY)}, (*holder.position, BACKUP_KEY), warnings)
    else:
        spec.backups.add(path=path, policy=BackupPolicy(disabled=not holder.parse(BACKUP_KEY, _switch)))
        return
    runner = section.parse("service", _text) if is_shared else short
    policy = _policy(section)
    if is_shared and (runner or runs_commands(policy)):
        users = project.volume_users.get(source, [])
        if runner not in users and (runner or len(users) > 1):
            raise section.error(f"set 'service' to the one that runs its commands: {', '.join(users[:10])}")
        if runner and runner not in project.services and project.defined[runner].get("profiles"):
            warnings.add((*section.position, "service"), f"makes no backup unless the profile of {runner} is deployed.")
        if short not in ([runner] if runner else users):
            return
    spec.backups.add(path=path, policy=policy)


def _is_for_another_tool(value: Any) -> bool:
    """Tell whether the value is nothing like a policy: any tool may use a key that begins with `x-`."""
    word = value.get("database") if isinstance(value, dict) else value
    if _is_database(word):
        return False
    if isinstance(value, dict):
        keys = [key for key in map(str, value) if not key.startswith("x-")]
        return bool(keys) and not any(key in (*_TELLING_KEYS, "service") or closest(key, _TELLING_KEYS) for key in keys)
    try:
        _switch(value)
    except ValueError:
        return True
    return False


def _meant_value(value: Any) -> str:
    """Return the word that a value for another tool nearly is: `postgres` for `postgress` or `{databse: postgres}`."""
    if isinstance(value, dict):
        words = [word for key, word in value.items() if len(value) == 1 or closest(key, ["database"])]
        words += value if len(value) == 1 else ()
    else:
        words = value if isinstance(value, list) else [value]
    known = (*DATABASES, "true") if isinstance(value, str) else DATABASES
    found = (closest(word[:50].lower(), known) for word in words[:10] if isinstance(word, str))
    return next(filter(None, found), "")


def asks_for_backup(value: Any) -> bool:
    """Tell whether this value of `x-backup` would make a backup."""
    if value is None or _is_for_another_tool(value):
        return bool(_meant_value(value))
    return isinstance(value, dict) or _is_database(value) or _switch(value)


def _policy(section: Section) -> BackupPolicy:
    policy = BackupPolicy(
        database=section.parse("database", _database) or BackupPolicy.DATABASE_UNSPECIFIED,
        target=section.parse("target", _text) or "",
        schedule=section.parse("schedule", _text) or "",
        time_zone=section.parse("time_zone" if "time_zone" in section else "timezone", _text) or "",
        replicated=bool(section.parse("replicated", _switch)),
        keep=section.parse("keep", parse_retention),
        timeout=section.parse("timeout", lambda value: parse_duration(_text(value))),
        restore_after=section.parse("restore_after", _duration_or_never),
    )
    set_tests(policy, section.parse("test", _text) or "")
    chosen = section.parse("consistency", lambda word: parse_choice(BackupPolicy.Consistency, word, "consistency"))
    if chosen == BackupPolicy.CONSISTENCY_LIVE:
        policy.stays_live = True
    elif chosen is not None:
        policy.consistency = chosen
    for key in COMMANDS:
        if command := section.parse(key, _command):
            getattr(policy, key).command.extend(command)
    for key in section.remaining_keys():  # a misspelled key would show only when the backup is needed
        remedy = f"write {meant!r}" if (meant := closest(key, _KEYS)) else f"the keys are {', '.join(_KEYS)}"
        raise section.error(f"there is no such key; {remedy}", (*section.position, key))
    return policy


def _duration_or_never(value: Any) -> Duration | None:
    return None if is_never(value) else parse_duration(_text(value))


def _text(value: Any) -> str:
    if value is None or isinstance(value, dict | list):
        raise ValueError("it must be a text")
    return scalar_text(value)


def _is_database(value: Any) -> bool:
    return isinstance(value, str) and value.lower() in DATABASES


def _database(value: Any) -> "BackupPolicy.Database.ValueType":
    word = _text(value).lower()
    if word not in DATABASES:
        raise ValueError(
            f"{word[:50]!r} is no known kind of database; write postgres, mysql or redis, or use 'dump' and 'load'"
        )
    return DATABASES[word]


def _switch(value: Any) -> bool:
    return parse_bool(_text(value))


def _command(value: Any) -> list[str]:
    if not value or not isinstance(value, str | list):
        raise ValueError("it must be a command for the shell, or a list of words")
    return ["sh", "-c", value] if isinstance(value, str) else list(map(_text, value))
