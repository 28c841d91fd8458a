"""Rewrites the commands of backups so that their success is evidence: no pipe hides a failure, and no output is cut."""

import enum
import posixpath
import re
from collections.abc import Sequence

_CHECKS_ITSELF = "# checks its pipes"  # a script with this comment runs as it is
_SHELLS = ("sh", "ash", "dash", "bash", "ksh", "zsh")
_SCRIPT_OPTION = re.compile(r"-[a-zA-Z]*c[a-zA-Z]*")
_PIPE = re.compile(r"(?<![|>\\])\|(?!\|)")
_QUOTED = r"""'[^']*'|"(?:\\.|[^"\\])*\""""
_RUNS_SCRIPT = rf"(?:^|[\s/;&|(])(?:su|runuser|{'|'.join(_SHELLS)})\s[^|;&'\"]*?(?<=\s){_SCRIPT_OPTION.pattern}\s+"
_SETS_PIPEFAIL = "set -o pipefail; "
_BASH_AS_DASH = ("bash", "+B", "-O", "xpg_echo")  # no {a,b}, and `echo` reads backslashes


class Pipefail(enum.Enum):
    """Which shell of an image can report a failure inside a pipe.  The values are the exit codes of `probe`."""

    OWN = 0
    BASH = 10
    NONE = 11


def probe(shell: str) -> list[str]:
    """Return a command that exits with a value of Pipefail if the image has this shell."""
    script = f"(set -o pipefail) && exit; command -v bash && exit {Pipefail.BASH.value}; exit {Pipefail.NONE.value}"
    return [shell, "-c", script]


def piping_shell(command: Sequence[str]) -> str | None:
    """Return the shell to which the command gives a script with a pipe, as in `gosu db sh -ec 'a | b'`."""
    for index, word in enumerate(command):
        if posixpath.basename(word) in _SHELLS:
            return word if _has_pipe(_script(command[index + 1 :])) else None
    return None


def with_pipefail(command: Sequence[str], shell: str, pipefail: Pipefail) -> list[str]:
    """Return the command with a shell that fails if any command of a pipe does, as far as the image has one."""
    if pipefail is Pipefail.NONE:
        return list(command)
    index = command.index(shell)
    program = _BASH_AS_DASH if pipefail is Pipefail.BASH else (shell,)
    script = _script(command[index + 1 :])
    rest = [_SETS_PIPEFAIL + word if word == script else word for word in command[index + 1 :]]
    return [*command[:index], *program, *rest]


def fails_with_its_pipe(command: Sequence[str]) -> bool:
    """Say whether `with_pipefail` has made a script of this command, which does not turn that off."""
    return any(word.startswith(_SETS_PIPEFAIL) and "+o pipefail" not in word for word in command)


def has_inner_pipe(command: Sequence[str]) -> bool:
    """Say whether a pipe is left to a further shell, which `with_pipefail` does not reach, as in `su -c 'a | b'`."""
    scripts = [quoted[1:-1] for word in command for quoted in re.findall(f"{_RUNS_SCRIPT}({_QUOTED})", word)]
    if command and posixpath.basename(command[0]) in ("su", "runuser") and not piping_shell(command):
        scripts.append(_script(command))
    return any(map(_has_pipe, scripts)) and not any("pipefail" in word for word in command)


def with_end_mark(command: Sequence[str], mark: str) -> list[str]:
    """Return a command that prints `mark` after this one has succeeded, and then lasts until its own input ends.

    The engine drops no output of a process that still runs.
    """
    script = f'(exec "$@") </dev/null || exit; printf %s {mark}; read -r _; exit 0'
    return ["sh", "-c", script, "sh", *command]


def _script(arguments: Sequence[str]) -> str:
    """Return what follows a shell's option -c."""
    for index, word in enumerate(arguments):
        if _SCRIPT_OPTION.fullmatch(word):
            return next((later for later in arguments[index + 1 :] if not later.startswith("-")), "")
    return ""


def _has_pipe(script: str) -> bool:
    def if_code(quoted: re.Match[str]) -> str:
        text = quoted.group()
        return text if text.startswith('"') and ("$(" in text or "`" in text) else " "

    return _CHECKS_ITSELF not in script and bool(_PIPE.search(re.sub(rf"\\.|(?<!\S)#.*|{_QUOTED}", if_code, script)))
