"""Small files with the keys and certificates of other services."""

import re

from swarm_api.files.user_text import read_value
from swarm_api.spec.oidc import MAX_SETTINGS_BYTES

from swarm_cli.errors import InputError

_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


def read_text(file: str, what: str) -> str:
    """Return the text of a file, or of standard input for `-`. Errors call it `what`."""
    try:
        text = read_value(file, MAX_SETTINGS_BYTES)
    except OSError as error:
        raise InputError(f"The {what} cannot be read from {file}: {error.strerror}.") from error
    if not text:
        raise InputError(f"The {what} in {file} is empty.")
    return text


def read_certificates(file: str) -> str:
    """Return only the certificates, because such files often hold a key, too."""
    certificates = _CERTIFICATE.findall(read_text(file, "CA"))
    if not certificates:
        raise InputError(f"The file {file} has no certificate in PEM format.")
    return "\n".join(certificates)
