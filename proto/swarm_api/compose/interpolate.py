"""Variables in a compose file: $NAME, ${NAME}, ${NAME:-default}, ${NAME:?reason}, ${NAME:+other}, `$$` for `$`.

With a colon, an empty variable counts as unset.  A default, a reason or an alternative may hold variables
itself.  A `$` that begins none of these stands for itself.
"""

import re
from collections.abc import Callable
from itertools import product
from typing import Any, NamedTuple

from swarm_api.compose import MAX_PROBLEMS, TooLargeError
from swarm_api.compose.reader import MAX_CHARACTERS, Document, Override, Position

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_TESTED = re.compile(r"\$\{(\w+):?\+")
_BRACE = re.compile(r"[{}]")
_OPERATORS = (":-", ":?", ":+", "-", "?", "+")
_MAX_DEPTH = 20  # of variables in the defaults of others
_MAX_VARIABLES = 100_000
_TOO_MUCH = f"its variables make more than {MAX_CHARACTERS // 2**20} MiB of text"

Lookup = Callable[[str], str | None]


class VariableUse(NamedTuple):
    """A place where a file asks for a variable."""

    name: str
    value: str | None
    is_inserted: bool  #: false for `${NAME:+other}`, which only tests it
    document: Document
    position: Position


class Template:
    """A text with variables in it."""

    def __init__(self, text: str) -> None:
        self._text = text

    def substitute(self, lookup: Lookup, on_unset: Callable[[str], None]) -> str:
        """The text with values; `on_unset` gets each variable that has none.  ValueError says what is wrong."""
        if "$" not in self._text:
            return self._text
        parts: list[str] = []
        at = length = 0
        while (dollar := self._text.find("$", at)) >= 0:
            parts.append(self._text[at:dollar])
            value, at = self._variable(dollar + 1, lookup, on_unset)
            parts.append(value)
            length += len(value)
            if length > MAX_CHARACTERS:
                raise ValueError(_TOO_MUCH)
        parts.append(self._text[at:])
        return "".join(parts)

    def _variable(self, at: int, lookup: Lookup, on_unset: Callable[[str], None]) -> tuple[str, int]:
        following = self._text[at : at + 1]
        if following == "$":
            return "$", at + 1
        if following == "{":
            end = self._closing_brace(at)
            return self._braced(self._text[at + 1 : end], lookup, on_unset), end + 1
        name = _NAME.match(self._text, at)
        if name is None:
            return "$", at
        return _plain(name.group(), lookup, on_unset), name.end()

    def _closing_brace(self, at: int) -> int:
        """Where the variable that opens at `at` ends: at the matching brace, or else at the last one."""
        depth, last = 0, None
        for brace in _BRACE.finditer(self._text, at):
            if brace[0] == "{":
                depth += 1
                if depth > _MAX_DEPTH:
                    raise ValueError(f"variables are nested more than {_MAX_DEPTH} deep")
            else:
                depth, last = depth - 1, brace.start()
                if depth == 0:
                    break
        if last is None:
            raise ValueError(f"'{self._text[at - 1 :][:40]}' has no closing brace (write $$ for a plain $)")
        return last

    @staticmethod
    def _braced(inner: str, lookup: Lookup, on_unset: Callable[[str], None]) -> str:
        match = _NAME.match(inner)
        if match is None:
            raise ValueError(f"'${{{inner[:40]}}}' names no variable (write $$ for a plain $)")
        name, rest = match.group(), inner[match.end() :]
        if not rest:
            return _plain(name, lookup, on_unset)
        operator = rest[:2] if rest.startswith(":") else rest[0]
        if operator not in _OPERATORS:
            raise ValueError(f"'${{{inner[:40]}}}' is not a variable: after the name come :-, :?, :+ or nothing")
        return _with_operator(name, operator, rest[len(operator) :], lookup, on_unset)


def _plain(name: str, lookup: Lookup, on_unset: Callable[[str], None]) -> str:
    value = lookup(name)
    if value is None:
        on_unset(name)
    return value or ""


def _with_operator(name: str, operator: str, argument: str, lookup: Lookup, on_unset: Callable[[str], None]) -> str:
    value = lookup(name)
    is_there = value is not None and (value != "" or not operator.startswith(":"))
    kind = operator[-1]
    if kind == "+":
        return Template(argument).substitute(lookup, on_unset) if is_there else ""
    if is_there:
        return value or ""
    if kind == "?":
        reason = Template(argument).substitute(lookup, on_unset)
        raise ValueError(f"the variable {name} is required{': ' + reason if reason else ''}; set it")
    return Template(argument).substitute(lookup, on_unset)


def interpolate(
    document: Document, lookup: Lookup, on_unset: Callable[[str], None], uses: list[VariableUse] | None = None
) -> dict[str, Position]:
    """Substitute all variables in the document's data, and add them to `uses`.

    Returns a sentence for each value that stays as it is, with its position.  ComposeError for too much text.
    """
    wrong: dict[str, Position] = {}
    made = variables = 0

    def substitute(text: str, position: Position) -> str:
        asked: dict[str, str | None] = {}
        result = Template(text).substitute(lambda name: asked.setdefault(name, lookup(name)), on_unset)
        if uses is not None:
            tested = set(_TESTED.findall(text))
            uses.extend(
                VariableUse(name, value, name not in tested, document, position) for name, value in asked.items()
            )
        return result

    def walk(value: Any, position: Position) -> Any:
        nonlocal made, variables
        if isinstance(value, dict):
            return {key: walk(inner, (*position, key)) for key, inner in value.items()}
        if isinstance(value, list):
            return [walk(inner, (*position, number)) for number, inner in enumerate(value)]
        if isinstance(value, Override):
            return Override(walk(value.value, position))
        if not isinstance(value, str):
            return value
        variables += value.count("$")
        if variables > _MAX_VARIABLES:
            raise TooLargeError(f"{document.where(position)}: the file uses more than {_MAX_VARIABLES} variables.")
        try:
            if "$" not in value:
                return _cast(value, position)
            substituted = substitute(value, position)
            made += len(substituted)
            if made > MAX_CHARACTERS:
                raise ValueError(_TOO_MUCH)
            return _cast(substituted, position)
        except ValueError as error:
            reason = " ".join(str(error).split())  # it quotes the file's text
            wrong[f"{document.where(position)}: {path_text(position)}: {reason}."] = position
            if reason == _TOO_MUCH or len(wrong) > MAX_PROBLEMS:
                raise TooLargeError(*wrong) from error
            return value

    document.data = walk(document.data, ())
    return wrong


def path_text(position: Position) -> str:
    """`services.web.ports[0]`."""
    text = ""
    for part in position:
        text += f"[{part}]" if isinstance(part, int) else f".{part}" if text else str(part)
    return text or "the file"


_BOOLEAN_PATHS = (
    "services.*.(init|privileged|read_only|stdin_open|tty|oom_kill_disable|attach|use_api_socket)",
    "services.*.per_replica",
    "services.*.x-job-triggers.triggers.manual",
    "services.*.build.(no_cache|pull|privileged)",
    "services.*.(post_start|pre_stop).*.privileged",
    "services.*.deploy.rollback_config.x-allow-overlap",
    "services.*.deploy.update_config.x-allow-overlap",
    "services.*.deploy.x-rebalance",
    "services.*.deploy.x-schedule.suspend",
    "services.*.ports.*.x-force-port",
    "services.*.healthcheck.disable",
    "services.*.healthcheck.x-readiness",
    "services.*.volumes.*.read_only",
    "services.*.volumes.*.bind.create_host_path",
    "services.*.volumes.*.volume.nocopy",
    "networks.*.(external|internal|attachable|enable_ipv6|enable_ipv4)",
    "(volumes|secrets|configs).*.external",
    "services.*.depends_on.*.(restart|required)",
    "services.*.env_file.*.required",
)
_INTEGER_PATHS = (
    "services.*.(scale|oom_score_adj|mem_swappiness|pids_limit)",
    "services.*.(cpu_count|cpu_shares|cpu_quota|cpu_period|cpu_rt_period|cpu_rt_runtime)",
    "services.*.deploy.replicas",
    "services.*.deploy.(update_config|rollback_config).parallelism",
    "services.*.deploy.restart_policy.max_attempts",
    "services.*.deploy.placement.max_replicas_per_node",
    "services.*.deploy.resources.limits.pids",
    "services.*.healthcheck.retries",
    "services.*.ports.*.target",
    "services.*.ulimits.*",
    "services.*.ulimits.*.(soft|hard)",
)
_NUMBER_PATHS = (
    "services.*.deploy.(update_config|rollback_config).max_failure_ratio",
    "services.*.(cpus|cpu_percent)",
)


_TYPES = {
    words: kind
    for kind, paths in (("boolean", _BOOLEAN_PATHS), ("integer", _INTEGER_PATHS), ("number", _NUMBER_PATHS))
    for path in paths
    for words in product(*(part.strip("()").split("|") for part in path.split(".")))
}
_BY_NAME = ("depends_on", "ulimits")  # mappings of a service whose keys the author chooses
_SPELLINGS = {"true": True, "yes": True, "y": True, "on": True, "false": False, "no": False, "n": False, "off": False}


def _type_at(position: Position) -> str | None:
    words = ["*" if isinstance(part, int) else part for part in position]
    if len(words) > 1:
        words[1] = "*"
    if words[2:4] == ["pre_start", "*"]:  # a step has the keys of a service
        del words[2:4]
    if len(words) > 3 and words[2] in _BY_NAME:
        words[3] = "*"
    return _TYPES.get(tuple(words))


def boolean_of(text: str) -> bool:
    """The schema allows any text in place of a boolean. An empty one, as an unset variable gives, is false."""
    try:
        return _SPELLINGS[text.strip().lower() or "false"]
    except KeyError:
        raise ValueError(f"{text[:40]!r} is neither true nor false") from None


def _cast(text: str, position: Position) -> Any:
    """Quotes and variables make text; where the format wants a number or a boolean, it becomes one."""
    kind = _type_at(position)
    if kind == "boolean":
        return boolean_of(text)
    if kind == "integer" and re.fullmatch(r"[-+]?\d{1,20}", text):
        return int(text)
    if kind == "number" and re.fullmatch(r"[-+]?\d+(\.\d*)?", text):
        return float(text)
    return text
