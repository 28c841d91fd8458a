"""Who owns the files of a container's user."""

import re

_NUMERIC_USER = re.compile(r"(\d{1,9})(?::(?:(\d{1,9})|.*))?", re.ASCII)


def numeric_owner(user: str) -> tuple[int, int] | None:
    """Return the uid and gid of a `user` such as `1000:1000`; None if only the image knows the uid."""
    found = _NUMERIC_USER.fullmatch(user)
    return None if found is None else (int(found[1]), int(found[2] or 0))
