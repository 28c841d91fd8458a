"""Scripts that run as root on another machine, through the system's `ssh` and the user's own configuration of it.

All scripts share one connection (ControlMaster), so a password is typed once.  Secrets travel on standard input, never
in a command line.  What a machine prints is not trusted: only its end is kept, and it is never run.
"""

import contextlib
import re
import shlex
import subprocess
import tempfile
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from swarm_cli.errors import CliError, LoginError, MachineError

#: The line before a script's output: login shells may print greetings.
BEGIN = b"raftswarm-output-begins\n"
_USER, _HOST, _IPV6 = r"(\w[\w.@-]*@)?", r"\w[\w.-]*", r"[0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:.]*"
_DESTINATION = re.compile(rf"{_USER}({_HOST}|{_IPV6})|ssh://{_USER}({_HOST}|\[{_IPV6}\])(:\d{{1,5}})?", re.ASCII)
_OPTIONS = {
    "ControlMaster": "auto",
    "ControlPersist": "10s",
    # Settings that people have for their shells, and that would disturb a script or expose their keys.
    "ClearAllForwardings": "yes",
    "ForwardAgent": "no",
    "ForwardX11": "no",
    "RemoteCommand": "none",
    "RequestTTY": "no",
}
#: Settings that are changed only where the user left ssh's default: {that default as `ssh -G` prints it: ours}.
_DEFAULTS = {
    ("stricthostkeychecking", "ask"): "accept-new",
    ("connecttimeout", "none"): "20",
    ("serveraliveinterval", "0"): "10",
}
#: What csh or fish would not leave alone between single quotes, as `printf %b` takes it.
_ESCAPES = str.maketrans({"\n": r"\n", "!": r"\0041", "'": r"\0047", "\\": r"\0134"})
_POSIX_SHELLS = ("", "sh", "ash", "bash", "dash", "ksh", "zsh")
_WRONG_PASSWORD = re.compile("incorrect password|Authentication failed")  # of sudo, and of sudo-rs
_SSH_FAILED = 255
_TIMEOUT_S = 120.0
_CHUNK_BYTES, _KEPT_CHUNKS = 4096, 64
_QUOTED_CHARACTERS = 600


def parse_destination(text: str) -> str:
    """The text if it names a machine; ValueError for all that ssh or a shell could take for something else."""
    if not _DESTINATION.fullmatch(text):
        raise ValueError(f"{text!r} is not a machine: write [USER@]HOST, or ssh://[USER@]HOST:PORT")
    return text


def host_of(destination: str) -> str:
    """The name or address that ssh connects to, by its configuration."""
    return _configuration(destination).get("hostname", destination)


def _configuration(destination: str) -> dict[str, str]:
    command = ["ssh", "-G", "--", destination]
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", check=False)
    except OSError as error:
        raise CliError(f"ssh cannot be started: {error.strerror}; install OpenSSH's client.") from error
    return {name: value for name, _, value in (line.partition(" ") for line in done.stdout.splitlines())}


def _for_any_shell(script: str) -> list[str]:
    """Return a command that runs a script of `sh`, and that every login shell reads in the same way."""
    return ["sh", "-c", 'exec sh -c "$(printf %b "$0")"', script.translate(_ESCAPES)]


def last_line(output: str) -> str:
    """The last line that a program printed, short enough to be quoted in a sentence."""
    return output.strip().rpartition("\n")[2].strip().rstrip(".")[:_QUOTED_CHARACTERS]


@dataclass(frozen=True, slots=True)
class Output:
    """How a script ended, and the end of what it printed."""

    code: int
    out: str
    err: str


class Connection:
    """The way to one machine: `log_in`, `become_root`, then `run` from any thread, and `close`."""

    def __init__(self, destination: str) -> None:
        self.destination = parse_destination(destination)
        self.address = ""  #: what the machine says is its end of the connection
        self.port = 22  #: of that end
        self.is_new = False  #: ssh did not know its host key before
        self.has_asked = False  #: ssh could not log in without the terminal
        # Not $TMPDIR: on macOS, that is too long for the name of a socket.
        self._folder = tempfile.TemporaryDirectory(prefix="swarm-ssh-", dir="/tmp")
        self.folder = Path(self._folder.name)  #: for sockets; only this user may enter it
        self._options = {**_OPTIONS, "ControlPath": str(self.folder / "control")}
        self._is_root = False
        self._has_posix_shell = True
        self._sudo: list[str] = []
        self._password_line = b""
        self._processes: list[subprocess.Popen[bytes]] = []
        self._is_closed = False

    def log_in(self, *, may_ask: bool = False) -> None:
        """Connect; with `may_ask`, ssh may use the terminal.

        Raises LoginError when an answer on the terminal might help, else MachineError.
        """
        untouched = _DEFAULTS.keys() & _configuration(self.destination).items()
        self._options |= {name: _DEFAULTS[name, value] for name, value in untouched}
        script = "set -- $SSH_CONNECTION; echo $(id -u) $3 $4; echo ${SHELL##*/}"
        found = self._wait(self.start(script, may_ask=may_ask), b"", _TIMEOUT_S)
        self.is_new = self.is_new or "Permanently added" in found.err
        if found.code != 0:
            raise self._login_error(found)
        self.has_asked = may_ask
        login, _, shell = found.out.strip().partition("\n")
        user_id, _, own_end = login.partition(" ")
        self.address, _, port = own_end.partition(" ")
        self.port = int(port) if port.isdecimal() else self.port
        self._has_posix_shell = shell in _POSIX_SHELLS
        self._is_root = user_id == "0"
        self.start("exec cat")  # keeps the connection open for as long as this program lives, however it ends

    def _login_error(self, found: Output) -> MachineError:
        name, said = self.destination, last_line(found.err) or f"exit code {found.code}"
        if "HOST IDENTIFICATION HAS CHANGED" in found.err:
            return MachineError(
                "Its host key is not the one that ssh knows, so it may be another machine; if it was reinstalled, "
                f"'ssh {name}' says how to remove the old key."
            )
        if "Permission denied" in said:
            return LoginError(
                f"ssh cannot log in ({said}); install your key with 'ssh-copy-id {name}', or run this on a terminal "
                "to type a password."
            )
        # All else may be the question of a jump host.
        kind = MachineError if said.startswith("ssh: ") else LoginError
        return kind(f"ssh cannot connect ({said}); check that 'ssh {name}' works.")

    def become_root(self, password: str | None = None) -> None:
        """Have further scripts run as root.  LoginError: sudo needs the right password.  Else MachineError."""
        if self._is_root:
            return
        # With -k, sudo reads the password every time, so the script never gets it as its input.
        # Not -S, which some versions of Rust's `env` take for their own option.
        self._sudo = ["sudo", "-n", "-k"] if password is None else ["sudo", "--stdin", "-k", "-p", ""]
        self._password_line = b"" if password is None else f"{password}\n".encode()
        found = self.run("true")
        if found.code == 0:
            return
        if password is None and re.search("(password|authentication) is required", found.err):
            raise LoginError("sudo needs a password; run this on a terminal, or give it with --sudo-password-stdin.")
        if _WRONG_PASSWORD.search(found.err):
            raise LoginError("sudo refuses the password; check it, or log in as root.")
        raise MachineError(f"sudo fails ({last_line(found.err)}); log in as root, or as a user who may use sudo.")

    def run(self, script: str, data: bytes = b"", timeout_s: float = _TIMEOUT_S) -> Output:
        """Run a script of `sh` with `data` as its input; MachineError when the connection breaks or time is up."""
        found = self._wait(self.start(script), data, timeout_s)
        if found.code == _SSH_FAILED:
            said = last_line(found.err)
            raise MachineError(f"The connection broke{f' ({said})' if said else ''}.")
        return found

    def start(self, script: str, *, may_ask: bool = False) -> "subprocess.Popen[bytes]":
        """Start a script with pipes.  Its output follows `BEGIN`."""
        if self._is_closed:
            raise MachineError("The connection is closed.")
        remote = ["env", "LC_ALL=C.UTF-8", *self._sudo, *_for_any_shell(f"echo {BEGIN.decode().strip()}; {script}")]
        process = subprocess.Popen(
            [*self._ssh(*(() if may_ask else ("-o", "BatchMode=yes"))), shlex.join(remote)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=not may_ask,  # the ssh for a jump host does not inherit BatchMode
        )
        self._processes.append(process)
        assert process.stdin is not None
        with contextlib.suppress(BrokenPipeError):  # the exit code says why
            process.stdin.write(self._password_line)
            process.stdin.flush()
        return process

    def shown(self, script: str, *, has_input: bool = False) -> str:
        """The command line with which a person would run the script."""
        is_plain = re.fullmatch(r"[\w ./:=-]+", script)
        if not is_plain and not self._has_posix_shell:
            script = shlex.join(_for_any_shell(script))
        elif not is_plain and not self._is_root:
            script = shlex.join(["sh", "-c", script])
        if not self._is_root:
            script = f"sudo {script}"
        escaped = re.sub(r'[\\"$`]', r"\\\g<0>", script)  # easier to read than nested single quotes
        return f'ssh {"" if has_input else "-n "}{shlex.quote(self.destination)} "{escaped}"'

    def close(self) -> None:
        """End the connection and all that waits for it."""
        self._is_closed = True
        for process in self._processes:
            process.kill()
            process.wait()
        if Path(self._options["ControlPath"]).exists():
            subprocess.run(self._ssh("-O", "exit"), stdin=subprocess.DEVNULL, capture_output=True, check=False)
        self._folder.cleanup()

    def _ssh(self, *flags: str) -> list[str]:
        return ["ssh", *(f"-o{name}={value}" for name, value in self._options.items()), *flags, "--", self.destination]

    def _wait(self, process: "subprocess.Popen[bytes]", data: bytes, timeout_s: float) -> Output:
        out, err = deque[bytes](maxlen=_KEPT_CHUNKS), deque[bytes](maxlen=_KEPT_CHUNKS)

        def converse() -> None:
            assert process.stdout is not None
            # Some versions of sudo-rs read more than the password. Without data, the input ends at once, so that sudo
            # does not wait for a second try.
            if self._password_line and data:
                skip_greeting(process.stdout)
            in_background(_send, process.stdin, data)
            _receive(process.stdout, out)

        readers = in_background(converse), in_background(_receive, process.stderr, err)
        try:
            code = process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            process.kill()
            raise MachineError(f"There is no result after {timeout_s:g} s; log in and see what it waits for.") from None
        for reader in readers:
            reader.join(timeout_s)
        after_greeting = b"".join(out).split(BEGIN, 1)[-1]
        return Output(code, after_greeting.decode(errors="replace"), b"".join(err).decode(errors="replace"))


def skip_greeting(output: IO[bytes]) -> None:
    """Read until a script that was started has begun, or has failed to."""
    while (line := output.readline(_CHUNK_BYTES)) and not line.endswith(BEGIN):
        continue


def in_background(work: Callable[..., None], *arguments: object) -> threading.Thread:
    """Start a thread that does not keep the program from ending."""
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def _send(pipe: IO[bytes], data: bytes) -> None:
    with contextlib.suppress(BrokenPipeError), pipe:  # the exit code says why
        pipe.write(data)


def _receive(pipe: IO[bytes], chunks: deque[bytes]) -> None:
    with pipe:
        while chunk := pipe.read(_CHUNK_BYTES):
            chunks.append(chunk)
