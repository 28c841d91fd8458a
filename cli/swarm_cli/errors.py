"""Exit codes, and the command line's own errors; those of the client are in swarm_api.client.errors.

CliError(Exception)      any of the errors below; the text is one sentence; exit code 1
  InputError             a given file or value is invalid; exit code 2
  IncompleteError        the output lacks something; exit code 4
  DaemonError            the node's daemon does not start, or refuses the request
  MachineError           something failed on another machine; the text does not name it
    LoginError             ssh or sudo needs an answer from the user
    NotReadyError          the cluster did not get there in time; exit code 4
  MachinesError          the errors of several machines
"""

from collections.abc import Mapping

from swarm_api.client.errors import BuildInputError, ClientError, InvalidRequestError, NoManagerError, NotConvergedError
from swarm_api.compose import ComposeError

EXIT_FAILED = 1
EXIT_USAGE = 2
EXIT_WOULD_CHANGE = 2  # of a plan, as Terraform's
EXIT_NO_MANAGER = 3
EXIT_NOT_CONVERGED = 4
EXIT_PROBLEMS = 5  # of `status`: something needs a person
EXIT_WARNINGS = 6  # of `status`: something may need one
EXIT_INTERRUPTED = 130


class CliError(Exception):
    """A command failed; the text is one sentence that names the cause and the remedy."""

    exit_code = EXIT_FAILED


class InputError(CliError):
    """A given file or value is invalid."""

    exit_code = EXIT_USAGE


class IncompleteError(CliError):
    """The output lacks something that could not be had."""

    exit_code = EXIT_NOT_CONVERGED


class DaemonError(CliError):
    """The node's daemon (swarm-worker) does not start, or refuses the request."""


class MachineError(CliError):
    """Something failed on another machine."""


class LoginError(MachineError):
    """ssh or sudo needs an answer from the user."""


class NotReadyError(MachineError):
    """The cluster did not reach a state in time."""

    exit_code = EXIT_NOT_CONVERGED


class MachinesError(CliError):
    """The errors of several machines, by their names, and a last sentence about the whole command."""

    def __init__(self, errors: Mapping[str, MachineError], outcome: str) -> None:
        self.problems = (*(f"{name}: {error}" for name, error in errors.items()), outcome)
        self.exit_code = min((error.exit_code for error in errors.values()), default=EXIT_FAILED)
        super().__init__(" ".join(self.problems))

    @classmethod
    def check(cls, errors: Mapping[str, MachineError], outcome: str = "Nothing was changed.") -> None:
        """Raise the errors, if there are any."""
        if errors:
            raise cls(errors, outcome)


def exit_code(error: Exception) -> int:
    """The exit code for an error."""
    if isinstance(error, CliError):
        return error.exit_code
    if isinstance(error, BuildInputError | InvalidRequestError):
        return EXIT_USAGE
    if isinstance(error, NoManagerError):
        return EXIT_NO_MANAGER
    if isinstance(error, NotConvergedError):
        return EXIT_NOT_CONVERGED
    return EXIT_FAILED


def is_expected(error: Exception) -> bool:
    """Whether the error's text is written for users."""
    return isinstance(error, CliError | ClientError | ComposeError)
