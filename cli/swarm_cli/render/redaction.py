"""Objects and texts without the secrets in them, for people who are not meant to know those.

What people write into a spec may hold secrets, so values of environment variables, commands, options of drivers and the
output of containers are left out; names stay.  Such values also turn up in errors and logs: those that look like
credentials are remembered, and removed from everything that is redacted after them.
"""

import json
import re
from collections.abc import Iterable, MutableMapping
from itertools import pairwise
from typing import Any, TypeVar

from google.protobuf.message import Message
from swarm_api.objects_pb2 import ContainerStatus
from swarm_api.spec.values import VALUE_FIELDS

REDACTED = "(redacted)"
_MIN_KNOWN = 6  # shorter values are found in too many other words

#: Fields with free text or options, of which only the names are shown.
_HIDDEN = VALUE_FIELDS | {ContainerStatus.DESCRIPTOR.fields_by_name[name] for name in ("health", "last_output")}

#: In the name of a variable, a label or an option, this means that its value is a secret.
_SECRET_NAME = re.compile(r"pass|pwd|secret|token|credential|auth(?!or)|key|salt|cookie|dsn", re.IGNORECASE)
_NAME_IN_TEXT = (
    r"(?<![\w.-])[\w.-]*(?:passw|passphrase|pwd|secret|token|credential|authorization|(?:api|access)[_-]?key)[\w.-]*"
)
_RULES = tuple(
    (re.compile(pattern, flags), rf"\1{REDACTED}")
    for pattern, flags in (
        (r"(-----BEGIN [A-Z ]*PRIVATE KEY-----).*?(?:-----END [A-Z ]*PRIVATE KEY-----|\Z)", re.DOTALL),
        (r"\b(SWM(?:TKN|KEY|USR)-1-|AGE-SECRET-KEY-1)[\w.+/=-]+", 0),
        (r"(://)[^\s/@]+(?=@)", 0),
        (r"\b((?:bearer|basic)\s+)[\w.~+/=-]{6,}", re.IGNORECASE),
        (rf"({_NAME_IN_TEXT}\\*[\"']?\s*[=:]\s*)(?:\"(?:[^\"\\]|\\.)*\"|'[^']*'|[^\s,;&]+)", re.IGNORECASE),
        (rf"((?=--){_NAME_IN_TEXT}\s+)\S+", re.IGNORECASE),
        # What a container said last, in the error of its task: to the end of the line.
        (r"((?:exited with code \d+|unhealthy|not ready): ).+", 0),
        # Long and random: keys in base64, tokens.  Ids and digests have no capital letters.
        (r"(?<![\w+-])()(?=[\w+-]*[a-z])(?=[\w+-]*[A-Z])(?=[\w+-]*\d)[\w+-]{32,}", re.ASCII),
    )
)
_PASSWORD_IN_URL = re.compile(r"://[^\s/@:]*:([^\s/@]+)@")

M = TypeVar("M", bound=Message)


class Redactor:
    """Removes secrets, among them those that it met before."""

    def __init__(self, public: Iterable[str] = ()) -> None:
        """`public` texts, such as names and images, are shown even if someone has one of them as a password."""
        self._public = "\n".join(public)
        self._known: list[str] = []  # the longest first, as one may be a part of another
        self._cache: dict[str, str] = {}  # the specs of a service's tasks are the same

    def message(self, message: M) -> M:
        """A copy without secrets.  Fields of bytes, which hold data and keys, are empty."""
        copy = type(message)()
        copy.CopyFrom(message)
        self._redact(copy)
        return copy

    def text(self, text: str) -> str:
        """A text without what looks like a secret, or is known to be one."""
        found = self._cache.get(text)
        if found is None:
            found = text
            for known in self._known:
                found = found.replace(known, REDACTED)
            for pattern, shown in _RULES:
                found = pattern.sub(shown, found)
            if len(text) < 1000:
                self._cache[text] = found
        return found

    def _redact(self, message: Message) -> None:
        for field, value in message.ListFields():  # a task's spec comes before its errors
            if field.type == field.TYPE_BYTES:
                message.ClearField(field.name)
            elif field.message_type is not None and field.message_type.GetOptions().map_entry:
                self._redact_map(value, hides_all=field in _HIDDEN)
            elif field.message_type is not None:
                for one in value if field.is_repeated else (value,):
                    self._redact(one)
            elif field.type == field.TYPE_STRING and field.is_repeated:
                words = list(value)
                value[:] = self._hidden_words(field.name, words) if field in _HIDDEN else map(self.text, words)
            elif field.type == field.TYPE_STRING:
                setattr(message, field.name, REDACTED if field in _HIDDEN else self.text(value))

    def _redact_map(self, values: MutableMapping[Any, Any], *, hides_all: bool) -> None:
        for key in list(values):
            value = values[key]
            if isinstance(value, Message):
                self._redact(value)
            elif isinstance(value, str):
                self._learn(key, value)
                is_hidden = hides_all or _SECRET_NAME.search(key)
                values[key] = REDACTED if is_hidden and value else self.text(value)

    def _hidden_words(self, field: str, words: list[str]) -> list[str]:
        """Variables and long options as their names, other words not at all."""
        for option, word in pairwise(words):
            if option.startswith("-"):
                self._learn(option, word)
        shown = []
        for word in words:
            name, equals, value = word.partition("=")
            self._learn(name, value)
            if field == "env" or (equals and name.startswith("--")):
                shown.append(f"{name}={REDACTED}" if equals else name)
            else:
                shown.append(REDACTED)
        return shown

    def _learn(self, name: str, value: str) -> None:
        """Remember a value that is a secret by its name, and a password in a URL."""
        secrets = _PASSWORD_IN_URL.findall(value)
        if _SECRET_NAME.search(name):
            secrets.append(value)
        new = {one for one in secrets if len(one) >= _MIN_KNOWN and one not in self._public} - set(self._known)
        if new:
            as_json = {json.dumps(one)[1:-1] for one in new}  # as in logs
            self._known = sorted({*self._known, *new, *as_json}, key=len, reverse=True)
            self._cache.clear()
