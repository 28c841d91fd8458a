"""`allow_mount_changes` as a label of a service, since Docker's clients have no other way to say it."""

from collections.abc import Iterator
from contextlib import contextmanager

from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.rpc.status import StatusError

CONSENT_LABEL = "swarm.allow-mount-changes"


def take_consent(spec: ServiceSpec) -> bool:
    """Remove the label, and return whether it consents. A stored one would consent to all later updates too."""
    if CONSENT_LABEL not in spec.annotations.labels:
        return False
    value = spec.annotations.labels.pop(CONSENT_LABEL)
    if value not in ("true", "false"):
        raise BadRequestError(f"The label {CONSENT_LABEL} must be true or false.")
    return value == "true"


@contextmanager
def naming_consent_label() -> Iterator[None]:
    """Give a refusal for lack of consent the advice that a user of Docker's clients can follow."""
    try:
        yield
    except StatusError as error:
        if error.detail is None or error.detail.remedy.field != "allow_mount_changes":
            raise
        raise RefusedError(
            f"{error.detail.cause} If that is intended, add '--label-add {CONSENT_LABEL}=true', or put that label "
            "into the service's deploy.labels; it deletes no data."
        ) from error
