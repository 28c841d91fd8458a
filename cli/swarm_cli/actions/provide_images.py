"""The form that the builds of `swarm_api.project.deployment` have in release 0.2."""

from swarm_api.compose.convert import Conversion
from swarm_api.project.deployment import declare_builds

from swarm_cli.actions.build_images import Builder, build_all
from swarm_cli.render.project_events import show_event
from swarm_cli.session import Session


def provide_images(session: Session, conversion: Conversion, builder: Builder, *, build: bool | None) -> None:
    """Build the images that the request needs. The managers pin its services when it is deployed."""
    list(build_all(session, declare_builds(session.client, conversion, show_event, build=build), builder))
