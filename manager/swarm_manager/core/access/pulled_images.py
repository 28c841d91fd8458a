"""What a tag means to a user who pulls through Docker's API, and may not move tags on the nodes.

The image is pulled by its digest, which is noted in each of the user's namespaces (`swarm_api.images.notes`). The notes
count only while they agree, so someone who shares one of these namespaces cannot choose the image for the others.
"""

from hashlib import sha256

from swarm_api.images.image_names import listed_name, parse_image
from swarm_api.images.notes import note_name, noted_digest
from swarm_api.kinds import CONFIG, NODE, SERVICE

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.registries import login_of
from swarm_manager.core.state.snapshot import View

_OF_NO_NAMESPACE = "docker"


def noting_services(allowed: Grants, image: str) -> list[str]:
    """Return the names under which the user's pulls of this image are noted; none if the user may tag on all nodes."""
    if allowed.may_all("update", NODE.noun):
        return []
    name = f"pulled-{sha256(listed_name(image).encode()).hexdigest()[:12]}"
    namespaces = {names.namespace for names in allowed.names_for("create", SERVICE.noun)}
    return [f"{namespace}_{name}" if namespace else name for namespace in sorted(namespaces)]


def pulling_service(view: View, allowed: Grants, image: str) -> str:
    """Return the name whose logins the user's pull gets: if possible, one that has a login for the registry."""
    services = noting_services(allowed, image) or [_OF_NO_NAMESPACE]
    registry = parse_image(image).registry
    return min(services, key=lambda service: login_of(view, service, registry) is None)


def pulled_digest(view: View, allowed: Grants, image: str) -> str:
    """Return the digest of the latest pull of this image in the user's namespaces; empty if there is none."""
    notes = (view.named(CONFIG, note_name(service)) for service in noting_services(allowed, image))
    digests = {noted_digest(note, listed_name(image)) for note in notes}
    return digests.pop() if len(digests) == 1 else ""
