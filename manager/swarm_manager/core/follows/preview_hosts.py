"""Which host names a preview may have.

Whoever pushes chooses the label, and may choose `www`. So the label has to stand next to the name of the previews,
which a person has chosen.
"""

import re


def host_word(name: str) -> str:
    """Return the name of a follow with previews as a host name spells it."""
    return re.sub("[^a-z0-9]+", "-", name.lower()).strip("-")


def is_host_of(name: str, label: str, host: str) -> bool:
    """Say whether the preview with this label may have the host name."""
    return _matches(name, re.escape(label), host)


def is_like_host_of_previews(name: str, host: str) -> bool:
    """Say whether there is a label with which a preview may have the host name."""
    return _matches(name, "[a-z0-9-]+", host)


def _matches(name: str, label_pattern: str, host: str) -> bool:
    word = host_word(name)
    return re.search(rf"(^|[.-])({label_pattern}[.-]{word}|{word}-{label_pattern})[.-]", host) is not None
