"""The HAProxy that is installed on this machine."""

import re
import shutil
import subprocess
from dataclasses import dataclass

from swarm_worker.proxy.sockets import ProxyError

OLDEST_VERSION = (2, 6)
_TIMEOUT_S = 30.0


@dataclass(frozen=True)
class Program:
    """Where HAProxy is, and what it was built with."""

    path: str
    version: tuple[int, int]
    features: frozenset[str]


def find_program() -> Program:
    """Return the HAProxy on the search path. Raises ProxyError if there is none that will do."""
    path = shutil.which("haproxy")
    if path is None:
        raise ProxyError("HAProxy is not installed: install the package haproxy.")
    try:
        report = subprocess.run([path, "-vv"], capture_output=True, text=True, check=True, timeout=_TIMEOUT_S).stdout
    except (OSError, subprocess.SubprocessError) as error:
        raise ProxyError(f"'{path} -vv' fails: install the package haproxy again.") from error
    found = re.search(r"version (\d+)\.(\d+)", report)
    version = (int(found[1]), int(found[2])) if found else (0, 0)
    if version < OLDEST_VERSION:
        raise ProxyError("HAProxy {}.{} is too old: install version {}.{} or later.".format(*version, *OLDEST_VERSION))
    return Program(path, version, frozenset(re.findall(r" \+(\w+)", report)))
