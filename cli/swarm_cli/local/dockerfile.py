"""Which images a Dockerfile reads."""

import re
from collections.abc import Mapping

_FLAGS = re.IGNORECASE | re.MULTILINE
_CONTINUATION = re.compile(r"\\[ \t\r]*\n(?:\s*#.*\n)*")
_ARG = re.compile(r"^\s*ARG\s(.*)", _FLAGS)
_DEFAULT = re.compile(r"(\w+)=(\S*)")
_FROM = re.compile(r"^\s*FROM\s+(?:--\S+\s+)*(\S+)(?:[ \t]+AS[ \t]+(\S+))?", _FLAGS)
_OTHER_IMAGE = re.compile(r"(?:^#\s*syntax\s*=\s*|[-,=]from=)([^\s,]+)", _FLAGS)
_VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+):?([-+]?)((?:\$\{\w+\}|[^}])*)\}")


def base_images(dockerfile: str, args: Mapping[str, str]) -> set[str]:
    """The images of FROM, `--from` and `# syntax`, with the values of these arguments."""
    text, values = _CONTINUATION.sub(" ", dockerfile), dict(args)
    for name, default in _DEFAULT.findall(" ".join(_ARG.findall(text))):
        values.setdefault(name, _expanded(default, values))
    stages = _FROM.findall(text)
    words = [*(image for image, _ in stages), *_OTHER_IMAGE.findall(text), "$BUILDKIT_SYNTAX"]
    others = {"", "scratch", *(name.lower() for _, name in stages), *map(str, range(len(stages)))}
    return {image for word in words if (image := _expanded(word, values)).lower() not in others}


def _expanded(word: str, values: Mapping[str, str]) -> str:
    def value_of(found: re.Match[str]) -> str:
        value = values.get(found[1] or found[2], "")
        return _expanded(found[4], values) if found[3] == ("+" if value else "-") else value

    return _VARIABLE.sub(value_of, re.sub("[\"']", "", word))
