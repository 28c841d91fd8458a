"""Runs the system's network commands (nft, ip, iptables, modprobe, wg)."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from swarm_worker.net.errors import CommandError

_TIMEOUT_S = 30.0
_LOADED_MODULES = Path("/sys/module")
_PACKAGES = {"nft": "nftables", "modprobe": "kmod", "wg": "wireguard-tools", "ip": "iproute2", "ss": "iproute2"}
ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",  # init systems often leave sbin out
    "LC_ALL": "C",  # error messages in English, like the sentences that quote them
}


def is_installed(program: str) -> bool:
    """Whether `run` finds this command."""
    return shutil.which(program, path=ENVIRONMENT["PATH"]) is not None


def package_of(program: str) -> str:
    """The Debian package that has this command."""
    return _PACKAGES.get(program, program)


def run(argv: Sequence[str], stdin: str = "", accept: Sequence[int] = (0,)) -> str:
    """Run a command and return its standard output.

    Raises CommandError when it is missing, takes longer than 30 s or exits with a code that is not in `accept`.
    """
    try:
        done = subprocess.run(
            argv, input=stdin, capture_output=True, text=True, timeout=_TIMEOUT_S, check=False, env=ENVIRONMENT
        )
    except FileNotFoundError:
        raise CommandError(f"The command {argv[0]} is missing: install the package {package_of(argv[0])}.") from None
    except (OSError, subprocess.TimeoutExpired) as error:
        raise CommandError(f"{argv[0]} could not be run: {error}.") from error
    if done.returncode not in accept:
        lines = [line.strip() for line in done.stderr.splitlines() if line.strip()]
        reason = lines[0].rstrip(".") if lines else f"exit code {done.returncode}"
        raise CommandError(f"`{' '.join(argv)}` failed: {reason}.", done.stderr)
    return done.stdout


def has_module(name: str) -> bool:
    """Whether the kernel has a module, built in or to be loaded. Nothing is loaded."""
    if (_LOADED_MODULES / name).exists():
        return True
    try:
        run(["modprobe", "--dry-run", "--quiet", name])
    except CommandError:
        return False
    return True
