"""Refuses a spec that is not valid in itself."""

from google.protobuf.message import Message
from swarm_api.spec import validation

from swarm_manager.errors import BadRequestError


def check_spec(spec: Message) -> None:
    """Raise BadRequestError with everything that is wrong with a spec."""
    found = validation.problems(spec)
    if found:
        raise BadRequestError(" ".join(found))
