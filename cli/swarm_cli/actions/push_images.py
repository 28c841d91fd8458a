"""The form that `swarm_api.project.push` has in release 0.2."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from swarm_api.client.errors import BuildInputError, ImageError
from swarm_api.project import push

from swarm_cli.errors import CliError, InputError
from swarm_cli.render.project_events import show_event
from swarm_cli.session import Session


@contextmanager
def former_errors() -> Iterator[None]:
    """Raise the errors that callers written for release 0.2 catch."""
    try:
        yield
    except BuildInputError as error:
        raise InputError(str(error)) from error
    except ImageError as error:
        raise CliError(str(error)) from error


@former_errors()
def push_images(session: Session, names: Iterable[str]) -> dict[str, str]:
    """Put images of this machine on all nodes that are ready. Return the id of each."""
    return {name: push.push_image(session.client, name, progress=show_event) for name in names}


@former_errors()
def spread_image(session: Session, name: str, image_id: str = "", *, from_manager: bool = False) -> None:
    """Put an image that a node has on all that are ready. Raises NotFoundError if none has it."""
    push.spread_image(session.client, name, image_id, show_event, from_manager=from_manager)
