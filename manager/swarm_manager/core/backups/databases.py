"""The commands that the word for a database stands for.

A service stores only the word, so a corrected recipe reaches it without a deploy.
"""

import re
import shlex
from collections.abc import Iterator
from itertools import pairwise

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.specs_pb2 import BackupPolicy, ContainerSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.backups import recipes

_RECIPES = {
    BackupPolicy.DATABASE_POSTGRES: recipes.POSTGRES,
    BackupPolicy.DATABASE_MYSQL: recipes.MYSQL,
    BackupPolicy.DATABASE_REDIS: recipes.REDIS,
}
_DUMP_WAIT_S = 60
_LOAD_WAIT_S = 600  # the image may have to set up a new database first

_REDIS_OPTIONS = ("--requirepass", "--port", "--unixsocket")
_REDIS_OPTION_VARIABLES = ("REDIS_ARGS", "VALKEY_EXTRA_FLAGS")
_SHELL_SCRIPT_FLAG = re.compile(r"-[a-z]{0,5}c[a-z]{0,5}")
_SUBSTITUTION = r"\$\([^()]*+\)|`[^`]*+`|\\."
_SHELL_WORD = re.compile(rf"""(?:"(?:{_SUBSTITUTION}|[^"])*+"|'[^']*+'|{_SUBSTITUTION}|[^\s;&|<>\\])++""")


def with_recipe(policy: BackupPolicy) -> BackupPolicy:
    """Return the policy with the `dump` and `load` of its database, if it names one."""
    script = _RECIPES.get(policy.database)
    if script is None:
        return policy
    expanded = BackupPolicy()
    expanded.CopyFrom(policy)
    if_outside = "fail" if policy.database_is_guessed else "warn"  # the volume's files then stand in for the dump
    dump = f"wait_for_server {_DUMP_WAIT_S}\ncheck_data_folder {if_outside}\ndump"
    load = f"wait_for_server {_LOAD_WAIT_S}\ncheck_data_folder fail\nread_dump"
    expanded.dump.command[:] = ["sh", "-euc", script + dump, "dump"]
    expanded.load.command[:] = ["sh", "-euc", script + load, "load"]
    return expanded


def recipe_env(policy: BackupPolicy, container: ContainerSpec) -> list[str]:
    """Return the variables that the policy's recipe needs besides the container's own."""
    env = _redis_env(container) if policy.database == BackupPolicy.DATABASE_REDIS else []
    lasting = [mount.target for mount in container.mounts if mount.type != Mount.TYPE_TMPFS]
    if policy.database and lasting:
        env.append("SWARM_MOUNTS=" + "\n".join(lasting))
    if policy.database_is_guessed:
        env.append("SWARM_GUESSED_DATABASE=1")
    return env


def lacks_data(dump: BackupRecord) -> bool:
    """Say whether a new dump has less than the database's files. Only MySQL's recipe warns of such a loss."""
    return dump.database == BackupPolicy.DATABASE_MYSQL and bool(dump.warnings)


def files_have_all_rows(database: "BackupPolicy.Database.ValueType") -> bool:
    """Say whether a running server's files need no dump. PostgreSQL's lack unlogged tables, and Redis's its memory."""
    return database == BackupPolicy.DATABASE_MYSQL


def loaded_dump(series: BackupSeries, record: BackupRecord) -> BackupRecord | None:
    """Return the dump that a restore of this backup loads, if any."""
    if record.is_dump:
        return record
    return dump_stored_with(series, record) if record.database else None


def dump_stored_with(series: BackupSeries, record: BackupRecord) -> BackupRecord | None:
    """Return the dump that was stored with these files, if the series still has it."""
    return next((other for other in series.records if other.snapshot_id == record.dump_id), None)


def _redis_env(container: ContainerSpec) -> list[str]:
    """Redis overwrites its command line, so nothing in the container can read the password from there."""
    found = {}
    for previous, word in pairwise(["", *_shell_words(container)]):
        if previous in _REDIS_OPTIONS:
            found[previous.removeprefix("--").upper()] = word
        elif not previous.startswith("--") and _is_config_file(previous, word):
            found["CONFIG"] = word
    return [f"SWARM_REDIS_{name}={word}" for name, word in found.items()]


def _is_config_file(previous: str, word: str) -> bool:
    is_first_argument = previous.endswith(("redis-server", "valkey-server")) and not word.startswith("-")
    return is_first_argument or word.rstrip("'\"").endswith(".conf")


def _shell_words(container: ContainerSpec) -> Iterator[str]:
    """Yield the server's command line as words for a shell. What no shell reads in the container is quoted."""
    for previous, argument in pairwise(["", *container.command, *container.args]):
        if _SHELL_SCRIPT_FLAG.fullmatch(previous):
            yield from _SHELL_WORD.findall(argument)
        elif argument.startswith("--") and previous not in _REDIS_OPTIONS:  # Redis takes "--port 1" as one word too
            yield from map(shlex.quote, argument.split(maxsplit=1))
        else:
            yield shlex.quote(argument)
    for variable in container.env:
        name, _, value = variable.partition("=")
        if name in _REDIS_OPTION_VARIABLES:
            yield from map(shlex.quote, value.split())
