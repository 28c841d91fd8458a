"""A real git server with one repository, over ssh (dropbear) and HTTPS (`git http-backend`). It needs root.

    with GitServer(tmp_path / "git") as server:             # on loopback; with `host=`, on a host of the testbed
        commit = server.commit({"compose.yaml": text}, "Add the shop")
        ... server.ssh_url, server.deploy_key, server.host_key ...
        ... server.https_url, server.token, server.be_trusted_by(managers) ...

Commits are made on this machine and pushed to the repository's folder, so that also works while the server is stopped.
"""

from __future__ import annotations

import os
import secrets
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Self

from testbed.host import Host
from testbed.layout import SYSTEM_PATH
from testbed.process import kill_tree, run, wait_until

#: A file's content; a Path is the target of a link, and None removes the file.
Content = str | bytes | Path | None

_PORTS_ON_A_HOST = (2222, 8443)
_GIT_ENVIRONMENT = {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}
_IDENTITY = ("-c", "user.name=Ann", "-c", "user.email=ann@example.com")
_NEW_KEY = ("-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")
# Dropbear reads the keys of an account from its home, so it gets an account database of its own. $1 = the folder.
_WITH_OWN_ACCOUNTS = 'mount --bind "$1/passwd" /etc/passwd && mount --bind "$1/home" /mnt && shift && exec "$@"'


class GitServer:
    """A repository whose default branch is `main`. Its servers keep their ports and keys when they start again."""

    def __init__(self, folder: Path, host: Host | None = None) -> None:
        self.folder = folder
        self.address = host.address if host else "127.0.0.1"
        self.ssh_port, self.https_port = _PORTS_ON_A_HOST if host else _free_ports()
        self.repository = folder / "shop.git"
        self.work = folder / "work"  #: all that is in it goes into the next commit
        self.ssh_url = f"ssh://git@{self.address}:{self.ssh_port}{self.repository}"
        self.https_url = f"https://{self.address}:{self.https_port}/shop.git"
        self.ca_file = folder / "ca.crt"
        self._host = host
        self._servers: list[subprocess.Popen[bytes]] = []
        self.work.mkdir(parents=True)
        self.git("init", "--quiet", "--initial-branch=main")
        self.git("init", "--quiet", "--initial-branch=main", "--bare", self.repository)
        self.git("-C", self.repository, "config", "receive.denyDeleteCurrent", "ignore")
        self.token = secrets.token_hex(16)  #: HTTPS takes it with any user name
        self.set_token(self.token)
        self.deploy_key = self._make_account()  #: the private key
        self.host_key = self._make_host_key()  #: a line of a known_hosts file
        self._make_certificates()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        """Serve both protocols."""
        files = ["-P", str(self.folder / "ssh.pid"), "-r", str(self.folder / "host")]
        dropbear = ["dropbear", "-F", "-E", "-s", "-j", "-k", *files]
        accounts = ["unshare", "--mount", "sh", "-c", _WITH_OWN_ACCOUNTS, "sh", str(self.folder)]
        self._serve("ssh", [*accounts, *dropbear, "-p", f"{self.address}:{self.ssh_port}"])
        https = Path(__file__).with_name("git_https.py")
        self._serve("https", [sys.executable, "-I", https, self.address, str(self.https_port), self.folder])

    def stop(self) -> None:
        """End both servers, and their connections."""
        while self._servers:
            server = self._servers.pop()
            if server.poll() is None:
                kill_tree(server.pid)
            server.wait()

    def commit(self, files: Mapping[str, Content], subject: str = "Change the shop", *, branch: str = "main") -> str:
        """Change files, commit on top of the last commit, push that to a branch, and return it."""
        for name, content in files.items():
            _write(self.work / name, content)
        self.git("add", "--all", "--force")
        self.git("commit", "--quiet", "--allow-empty", "--message", subject)
        self.git("push", "--quiet", "--force", self.repository, f"HEAD:refs/heads/{branch}")
        return self.git("rev-parse", "HEAD")

    def force_push(self, commit: str, *, branch: str = "main") -> None:
        """Put a branch back to an earlier commit. The next commit follows that one."""
        self.git("reset", "--quiet", "--hard", commit)
        self.git("push", "--quiet", "--force", self.repository, f"HEAD:refs/heads/{branch}")

    def delete_branch(self, branch: str = "main") -> None:
        """Delete a branch on the server. The next commit to it brings it back."""
        self.git("push", "--quiet", self.repository, f":refs/heads/{branch}")

    def clear(self) -> None:
        """Leave the present files out of the next commit."""
        for entry in self.work.iterdir():
            if entry.name != ".git":
                _write(entry, None)

    def set_token(self, token: str) -> None:
        """From now on accept only this token; an empty one makes the repository public over HTTPS."""
        self.token = token
        (self.folder / "token").write_text(token)

    def be_trusted_by(self, hosts: Iterable[Host]) -> None:
        """Add the server's CA to those of the hosts."""
        for host in hosts:
            host.run(["sh", "-c", 'cat "$0" >> /etc/ssl/certs/ca-certificates.crt', self.ca_file])

    def git(self, *arguments: str | Path) -> str:
        """Run git in the work tree, and return what it prints."""
        return run(["git", *_IDENTITY, "-C", self.work, *arguments], env=_environment()).stdout.strip()

    def _serve(self, name: str, command: list[str | Path]) -> None:
        """Start a server, which writes the file `NAME.pid` when it listens."""
        ready, log = self.folder / f"{name}.pid", self.folder / f"{name}.log"
        ready.unlink(missing_ok=True)
        words = self._host.exec_argv(command) if self._host else list(map(str, command))
        with log.open("ab") as output:
            server = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=_environment())
        self._servers.append(server)
        wait_until(ready.exists, f"the git server for {name} (see {log})", 60)

    def _make_account(self) -> str:
        key, keys = self.folder / "deploy_key", self.folder / "home/.ssh/authorized_keys"
        run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key])
        keys.parent.mkdir(parents=True)
        command = f"git upload-pack {shlex.quote(str(self.repository))}"
        keys.write_text(f'command="{command}",no-pty {key.with_suffix(".pub").read_text()}')
        for path in (keys, keys.parent, keys.parent.parent):
            path.chmod(0o700)
        (self.folder / "passwd").write_text("git:x:0:0::/mnt:/bin/sh\n")
        return key.read_text()

    def _make_host_key(self) -> str:
        printed = run(["dropbearkey", "-t", "ed25519", "-f", self.folder / "host"], env=_environment()).stdout
        kind, key, *_ = printed[printed.index("ssh-ed25519 ") :].split()
        return f"[{self.address}]:{self.ssh_port} {kind} {key}"

    def _make_certificates(self) -> None:
        ca_key, request = self.folder / "ca.key", ["openssl", "req", "-x509", *_NEW_KEY]
        run([*request, "-subj", f"/CN=git CA {secrets.token_hex(4)}", "-keyout", ca_key, "-out", self.ca_file])
        extensions = ["-addext", f"subjectAltName=IP:{self.address}", "-addext", "basicConstraints=CA:FALSE"]
        files: list[str | Path] = ["-keyout", self.folder / "https.key", "-out", self.folder / "https.crt"]
        run([*request, "-subj", "/CN=git", "-CA", self.ca_file, "-CAkey", ca_key, *extensions, *files])


def _environment() -> dict[str, str]:
    return {"PATH": SYSTEM_PATH, **_GIT_ENVIRONMENT}


def _free_ports() -> tuple[int, int]:
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        return first.getsockname()[1], second.getsockname()[1]


def _write(path: Path, content: Content) -> None:
    if path.is_symlink() or (content is None and path.is_file()):
        path.unlink()
    if content is None:
        shutil.rmtree(path, ignore_errors=True)
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, Path):
        path.symlink_to(content)
    else:
        path.write_bytes(os.fsencode(content))
