"""Private SSH keys as people paste them. ssh passes over a key that it cannot read, and then blames the server."""

import re

_BLOCK = re.compile(r"(-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----)([^-]+)(-----END [A-Z ]{0,20}PRIVATE KEY-----)")
_ENCRYPTED_PEM = ("BEGIN ENCRYPTED PRIVATE KEY", "Proc-Type: 4,ENCRYPTED")
#: In base64: the mark `openssh-key-v1`, and then a cipher other than `none`.
_ENCRYPTED_OPENSSH = re.compile(r"b3BlbnNzaC1rZXktdjEAAAAA(?!BG5vbmU)")


def has_passphrase(key: str) -> bool:
    """Tell whether the key is encrypted, in any of the formats that ssh-keygen writes."""
    return any(mark in key for mark in _ENCRYPTED_PEM) or bool(_ENCRYPTED_OPENSSH.search(key))


def without_blanks(key: str) -> str:
    """Return the key without indentation, blank lines, blanks at the ends of lines, and text around it."""
    block = _BLOCK.search(key)
    return "\n".join([block[1], *block[2].split(), block[3]]) if block else key
