"""Which images a Dockerfile reads, and how to make it read others."""

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

_COMMENT = re.compile(r"^[ \t]*#.*\n?", re.MULTILINE)
_CONTINUATION = re.compile(r"\\[ \t\r]*\n\s*")
_HEREDOC = re.compile(r"""(?<!\S)\d*<<-?["']?([A-Za-z_][\w.-]*)""")
_QUOTED = re.compile(r"""(?<![<-])(?<!\w)(?:"[^"]*"|'[^']*')""")
_SYNTAX = re.compile(r"^#\s*syntax\s*=\s*(\S+)", re.IGNORECASE | re.MULTILINE)
_ARG = re.compile(r"\s*ARG\s", re.IGNORECASE)
_DEFAULT = re.compile(r"\b(\w+)=(\S*)")
_FROM = re.compile(r"\s*FROM\s+(?:--\S+\s+)*(\S+)(?:\s+AS\s+(\S+))?", re.IGNORECASE)
_FLAGS = re.compile(r"\s*(?:COPY|RUN)(?:\s+--\S+)+", re.IGNORECASE)
_SOURCE = re.compile(r"""[-,="']from=["']?([^\s,"']+)""", re.IGNORECASE)
_DOWNLOAD = re.compile(r"\s*ADD\s.*(?:://|git@|\$)", re.IGNORECASE)
_VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+):?([-+]?)((?:\$\{\w+\}|[^}])*)\}")


class _Reference(NamedTuple):
    """A word that names an image or a stage."""

    start: int
    end: int
    name: str  # with the values of arguments
    stage: int  # that it stands in
    is_base: bool  # of FROM, which sees only earlier stages


class Dockerfile:
    """The text of a Dockerfile, with the values of build arguments."""

    def __init__(self, text: str, args: Mapping[str, str]) -> None:
        self._text = text
        self._references: list[_Reference] = []
        self._stages: dict[str, int] = {}  # by name and by number
        self._frontends = {*_SYNTAX.findall(text), args.get("BUILDKIT_SYNTAX", "")} - {""}
        self._last = -1
        self.may_download = False  #: an ADD may fetch an address, which can change while the context stays the same
        values = dict(args)
        for offset, line in _instructions(text):
            words: list[re.Match[str]] = []
            if base := _FROM.match(line):
                self._last += 1
                self._stages.update(dict.fromkeys(filter(None, (str(self._last), (base[2] or "").lower())), self._last))
                words = [base]
            elif flags := _FLAGS.match(line):
                words = list(_SOURCE.finditer(flags[0]))
            elif _ARG.match(line):
                for name, default in _DEFAULT.findall(line):
                    values.setdefault(name, _expanded(default, values))
            self.may_download |= bool(_DOWNLOAD.match(line))
            self._references += (
                _Reference(
                    offset + word.start(1), offset + word.end(1), _expanded(word[1], values), self._last, bool(base)
                )
                for word in words
            )

    def all_images(self) -> set[str]:
        """The images of FROM, `--from` and `# syntax` in all stages."""
        return self._frontends | {reference.name for reference in self._references if self._is_image(reference)}

    def images_of(self, target: str) -> set[str]:
        """The images that a stage is made from; an empty target is the last stage."""
        of_stage: dict[int | None, list[_Reference]] = {}
        for reference in self._references:
            of_stage.setdefault(reference.stage, []).append(reference)
        images, left = set(self._frontends), of_stage.pop(self._stages.get(target.lower(), self._last), [])
        while left:
            if self._is_image(reference := left.pop()):
                images.add(reference.name)
            left += of_stage.pop(self._stage_named(reference), [])
        return images

    def with_images(self, replacements: Mapping[str, str]) -> str:
        """The text with other images in place of some."""
        parts, position = [], 0
        for reference in filter(self._is_image, self._references):
            if reference.name in replacements:
                parts += [self._text[position : reference.start], replacements[reference.name]]
                position = reference.end
        return "".join((*parts, self._text[position:]))

    def _stage_named(self, reference: _Reference) -> int | None:
        stage = self._stages.get(reference.name.lower())
        return None if stage is None or (reference.is_base and stage >= reference.stage) else stage

    def _is_image(self, reference: _Reference) -> bool:
        return reference.name not in ("", "scratch") and self._stage_named(reference) is None


def _instructions(text: str) -> Iterator[tuple[int, str]]:
    """Each instruction as one line, and its offset. What is left out becomes spaces, so that offsets stay true."""
    joined = _CONTINUATION.sub(_blank, _COMMENT.sub(_blank, text))
    heredocs: list[str] = []
    for line in re.finditer(".+", joined):
        if not heredocs:
            yield line.start(), line[0]
            heredocs = _HEREDOC.findall(_QUOTED.sub("", line[0]))
        elif line[0].strip() == heredocs[0]:
            del heredocs[0]


def _blank(found: re.Match[str]) -> str:
    return " " * len(found[0])


def _expanded(word: str, values: Mapping[str, str]) -> str:
    def value_of(found: re.Match[str]) -> str:
        value = values.get(found[1] or found[2], "")
        return _expanded(found[4], values) if found[3] == ("+" if value else "-") else value

    return _VARIABLE.sub(value_of, re.sub("[\"']", "", word))
