"""The form that `swarm_api.project.builds` has in release 0.2."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from google.protobuf.duration_pb2 import Duration
from swarm_api.compose.convert_build import Build
from swarm_api.project import builds as present
from swarm_api.project.build_order import Step

from swarm_cli.actions.push_images import former_errors
from swarm_cli.render.project_events import show_event
from swarm_cli.session import Session


@dataclass(frozen=True, slots=True)
class Builder:
    """Where and how images are built."""

    local: bool = False
    node: str = ""  # empty: the managers choose
    timeout: Duration | None = None
    quiet: bool = False


def build_all(session: Session, builds: Iterable[Build], builder: Builder) -> Iterator[tuple[Build, str]]:
    """Build images in this order, note each for the next deploy, and yield it with its digest."""
    timeout_s = builder.timeout.ToTimedelta().total_seconds() if builder.timeout else 0
    how = present.Builder(builder.local, builder.node, timeout_s, builder.quiet)
    with former_errors():
        yield from present.run_builds(session.client, [Step(build, {}, ()) for build in builds], how, show_event)
