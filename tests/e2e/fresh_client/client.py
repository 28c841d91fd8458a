"""A user's own computer that has uv, Python, ssh and a shell, and no other program. The user is not root."""

import os
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from swarm_cli.packaging.environment import write
from uv import find_uv_bin

from testbed import clients
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.layout import CHECKOUT
from testbed.machine import Machine
from testbed.process import run

_AS_USER = ("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups")
_FOR_REGISTRIES = (
    *("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS", "HTTPS_PROXY", "https_proxy"),
    *("UV_DEFAULT_INDEX", "npm_config_registry"),
)
_TIMEOUT_S = 1200


@dataclass(frozen=True)
class Client:
    """The testbed leads nowhere, so the computer is in one of two networks.

    In `host` it reaches the machines and no registry. Online it reaches the registries, and of the machines only ssh.
    """

    home: Path
    host: Host

    def prepare(self, testbed: Testbed, machines: Sequence[Machine]) -> None:
        """Fill the empty home with the programs, the key to the machines, and a clone of the last commit."""
        programs = self.home / "bin"
        write(programs / "ssh", f'#!/bin/sh\nexec {shutil.which("ssh")} -F "$SSH_SETTINGS" "$@"\n', 0o755)
        shutil.copy(find_uv_bin(), programs)
        # uv would fetch the install line's Python from GitHub, which a test machine need not reach.
        for program in ("/usr/bin/python3", clients.python_3_13(), "/bin/sh"):
            (programs / Path(program).name).symlink_to(program)
        shutil.copy(testbed.layout.ssh_key, self.home / "key")
        settings = f"IdentityFile {self.home}/key\nUserKnownHostsFile {self.home}/known_hosts\n"
        write(self.home / "ssh-in-testbed", settings)
        for machine in machines:
            settings += f"Host {machine.name}\nHostName 127.0.0.1\nPort {testbed.forward([machine], 22)}\n"
        write(self.home / "ssh-online", settings)
        run(["git", "clone", "--depth=1", CHECKOUT.as_uri(), self.home / "clone"])
        shutil.copytree(self.home / "clone/examples/rnn", self.home / "rnn")
        run(["chown", "-R", "nobody:", self.home])

    def run(self, line: str, *, online: bool = False, code: int = 0) -> subprocess.CompletedProcess[str]:
        """Run a line of the shell in the home, which must end with `code`."""
        variables = [f"HOME={self.home}", f"PATH={self.home}/bin:{self.home}/.local/bin", "LANG=C.UTF-8"]
        variables += [f"SSH_SETTINGS={self.home}/ssh-{'online' if online else 'in-testbed'}"]
        variables += [f"{name}={os.environ[name]}" for name in _FOR_REGISTRIES if name in os.environ]
        command = [*_AS_USER, "env", "-i", "-C", self.home, *variables, "sh", "-c", f"umask 077; {line}"]
        start = run if online else self.host.run
        done = start(command, check=False, stdin="", timeout_s=_TIMEOUT_S)
        print(f"$ {line}\n{done.stderr}{done.stdout[-2000:]}")
        assert done.returncode == code, done.stderr
        return done
