"""What the manager has to know of a compose file to remove its project."""

from swarm_api.compose.load import Project
from swarm_api.compose.names import names_of
from swarm_api.compose.section import Section, Warnings
from swarm_api.compose.volumes import long_volumes
from swarm_api.control_pb2 import ComposeOutline


def outline_of(project: Project) -> ComposeOutline:
    """List the services with their named volumes. This reads none of the files that they refer to."""
    names, outline = names_of(project, project.name), ComposeOutline()
    own = {short for short, definition in project.section("volumes").items() if not definition.get("external")}
    for short, definition in project.defined.items():
        service = outline.services.add(name=names.service(short), inactive=short not in project.services)
        if service.inactive:
            continue
        for volume in long_volumes(Section(definition, ("services", short), Warnings(project.document))):
            if volume.keys.get("type", "volume") == "volume" and volume.keys.get("source") in own:
                service.volumes.append(names.volumes[volume.keys["source"]])
    return outline
