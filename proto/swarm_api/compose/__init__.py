"""Compose files: `load` reads them as a Project, `convert` turns it into the request that deploys it.

Imports spec, syntax, files and text of swarm_api, and nothing of the command line: all clients share it.
"""

#: More are not looked for: aliases can repeat a mistake without end.
MAX_PROBLEMS = 100
_MAX_LENGTH = 1000  # of a sentence, which may quote a value of any size


def _shortened(sentence: str) -> str:
    """Without its middle, if it is long: it begins with the place, and ends with the remedy."""
    half = _MAX_LENGTH // 2
    return sentence if len(sentence) <= _MAX_LENGTH else f"{sentence[: half - 3]}...{sentence[-half:]}"


class ComposeError(Exception):
    """A compose file is wrong; `problems` say where and what, one sentence each.  The request is not sent."""

    def __init__(self, *problems: str) -> None:
        if len(problems) > MAX_PROBLEMS:
            problems = (*problems[:MAX_PROBLEMS], f"There are more than {MAX_PROBLEMS} errors; correct these first.")
        problems = tuple(map(_shortened, problems))
        super().__init__("\n".join(problems))
        self.problems = problems


class NoFileError(ComposeError):
    """No compose file was named, and the folder has none."""


class TooLargeError(ComposeError):
    """The files unfold to too much; nothing more of them is read."""


#: The names of a compose file that needs no naming, the first first. Here, because looking for one must cost nothing.
DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
#: The env file in which an editor gets the variables of a stack. Not `.env`, which services may name as an `env_file`.
DEPLOYED_ENV = "deployed.env"
