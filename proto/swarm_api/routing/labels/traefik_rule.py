"""Traefik's rules, such as ``Host(`a`) && (PathPrefix(`/b`) || Path(`/c`))``, as alternatives of a host and a path."""

import re

from swarm_api.routing.labels.matches import Match, intersection, path_match
from swarm_api.routing.labels.options import LimitError, shown, valid_hosts
from swarm_api.routing.validation import MAX_ITEMS

_MAX_DEPTH = 20
_TOKEN = re.compile(r'`[^`]*`|"[^"\\]*"|\w+|&&|\|\||\S')
_ANY_LABEL = r"(?:\.|\[\^\.\]|\[a-z(?:A-Z)?0-9-\])[+*]"
_SUBDOMAINS = re.compile(rf"(?:\{{\w+(?::{_ANY_LABEL})?\}}|\^?{_ANY_LABEL})((?:\\?\.[a-z0-9-]+){{2,}})\$?")
_UNREADABLE = "its rule cannot be read"


def parse_rule(rule: str, source: str, warnings: list[str]) -> list[Match]:
    """Return matches that include every request of the rule. Raise LimitError for too many."""
    parser = _Parser(rule, source, warnings)
    try:
        return parser.whole()
    except ValueError:
        return [Match(host, doubt=_UNREADABLE) for host in ("", *parser.hosts)]


class _Parser:
    """A parser by recursive descent, which raises ValueError for wrong syntax."""

    def __init__(self, rule: str, source: str, warnings: list[str]) -> None:
        self._tokens: list[str] = _TOKEN.findall(rule)[::-1]
        self._source = source
        self._warnings = warnings
        self._pairs_left = 4 * MAX_ITEMS  # each && multiplies the alternatives
        self.hosts: dict[str, None] = {}

    def whole(self) -> list[Match]:
        matches = self._alternatives(0)
        if self._tokens:
            raise ValueError(_UNREADABLE)
        return list(dict.fromkeys(matches))

    def _accept(self, token: str) -> bool:
        return self._tokens[-1:] == [token] and bool(self._tokens.pop())

    def _expect(self, pattern: str) -> str:
        if not self._tokens or not re.fullmatch(pattern, self._tokens[-1]):
            raise ValueError(_UNREADABLE)
        return self._tokens.pop()

    def _alternatives(self, depth: int) -> list[Match]:
        matches = self._conjunction(depth)
        while self._accept("||"):
            matches += self._conjunction(depth)
        if len(matches) > MAX_ITEMS:
            raise LimitError
        return matches

    def _conjunction(self, depth: int) -> list[Match]:
        matches = self._operand(depth)
        while self._accept("&&"):
            others = self._operand(depth)
            self._pairs_left -= len(matches) * len(others)
            if self._pairs_left < 0:
                raise LimitError
            matches = [both for left in matches for right in others if (both := intersection(left, right))]
        return matches

    def _operand(self, depth: int) -> list[Match]:
        if depth > _MAX_DEPTH:
            raise ValueError(_UNREADABLE)
        if self._accept("!"):
            self._operand(depth + 1)
            return [Match(doubt="the operator ! of its rule is not supported")]
        matches = self._alternatives(depth + 1) if self._accept("(") else self._call()
        self._expect(r"\)")
        return matches

    def _call(self) -> list[Match]:
        name = self._expect(r"\w+")
        self._expect(r"\(")
        arguments: list[str] = []
        while not arguments or self._accept(","):
            arguments.append(self._expect('[`"].+')[1:-1])
        return [match for argument in arguments for match in self._matcher(name, argument)]

    def _matcher(self, name: str, argument: str) -> list[Match]:
        match name.lower():
            case "host" | "hostheader":
                hosts = valid_hosts([argument], self._source, self._warnings)
                self.hosts.update(dict.fromkeys(hosts))
                return [Match(host) for host in hosts]
            case "hostregexp" if domain := _SUBDOMAINS.fullmatch(argument):
                return self._matcher("host", "*" + domain[1].replace("\\", ""))
            case "path" | "pathprefix" as kind:
                return [path_match(argument, is_exact=kind == "path")]
        return [Match(doubt=f"the matcher {shown(name)} of its rule is not supported")]
