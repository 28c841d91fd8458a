"""Build and deploy a compose project from this machine, as `swarm-cli up` does.

    from swarm_api.client import Client
    from swarm_api.project import deploy, load

    with Client.connect() as client:
        response = deploy(client, load(["compose.yaml"]), progress=print)

It does what needs this machine's files, keys or Docker; the managers decide the rest.  Only the programs that it may
start, `docker` and `ssh-add`, write to the terminal.
"""

from swarm_api.client.errors import BuildInputError, ImageError
from swarm_api.compose.load import Project, load
from swarm_api.project.builds import Builder, build
from swarm_api.project.deployment import deploy
from swarm_api.project.progress import Event, Progress
from swarm_api.project.push import push_image

__all__ = [
    "BuildInputError",
    "Builder",
    "Event",
    "ImageError",
    "Progress",
    "Project",
    "build",
    "deploy",
    "load",
    "push_image",
]
