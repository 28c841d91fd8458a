"""The platforms to which its image confines a task.

A service remembers them by digest, outside its spec.  So learning them replaces no task, and the tasks of a rollback or
of a canary's stable version go where their own image runs.
"""

from collections.abc import Sequence

from swarm_api.images.image_names import digest_in, local_name
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.types_pb2 import Platform


def image_digest(spec: TaskSpec) -> str:
    """The digest in the pin or the name of a task's image; empty if it has none."""
    return digest_in(local_name(spec.container))


def image_platforms(service: Service | None, spec: TaskSpec) -> Sequence[Platform]:
    """The platforms of a task's image; empty if they are unknown, or if the user has chosen the platform."""
    if service is None or not service.image_platforms or spec.placement.platforms:
        return ()
    digest = image_digest(spec)
    return next((list(image.platforms) for image in service.image_platforms if image.digest == digest), ())
