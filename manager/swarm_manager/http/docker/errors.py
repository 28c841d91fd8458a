"""The error whose status and words reach a client unchanged."""

from http import HTTPStatus


class DockerError(Exception):
    """An answer that clients recognize by its words. For all else, raise an error of `swarm_manager.errors`."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


def no_such(noun: str, name: str) -> DockerError:
    """Return an engine's answer for a container, image or exec instance that does not exist."""
    return DockerError(HTTPStatus.NOT_FOUND, f"No such {noun}: {name}")


def not_served(what: str, instead: str) -> DockerError:
    """Return the answer for something that a cluster does not do. `instead` says what to use."""
    return DockerError(HTTPStatus.NOT_IMPLEMENTED, f"Raftswarm does not serve {what}; {instead}.")
