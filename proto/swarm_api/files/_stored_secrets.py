"""Reads git logins, htpasswd files, passwords and passphrases.

This is a stored format, and frozen: secrets keep their bytes, and backups and password hashes were made of what is
returned here. So it takes forms that `user_text` refuses.
"""

import codecs

from swarm_api.files.user_text import characters, plain_lines


def secret_text(data: bytes, errors: str = "replace") -> str:
    """Return the text of a secret."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return data.decode("utf-32", errors)
    if data[:2].count(0) == 1 and data[-2:].count(0) == 1:
        return data.decode("utf-16-le" if data[0] else "utf-16-be", errors)
    return characters(data, errors)


def secret_bytes(data: bytes) -> bytes:
    """Return a password or passphrase as UTF-8 without its line end. One that is not text keeps its bytes."""
    as_given = data.removesuffix(b"\n").removesuffix(b"\r")
    try:
        text = secret_text(data, "strict").removesuffix("\x1a")  # DOS ends files with Ctrl-Z
    except (OSError, UnicodeDecodeError):
        return as_given
    return as_given if "\0" in text else plain_lines(text).removesuffix("\n").encode()
