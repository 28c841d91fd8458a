"""The routes of a compose file's service."""

import re
from typing import Any

from swarm_api.compose import ComposeError
from swarm_api.compose.load import Project
from swarm_api.compose.names import Names
from swarm_api.compose.reader import Position
from swarm_api.compose.route_entries import ROUTES_KEY, EntryError, read_entry
from swarm_api.compose.section import Section, texts
from swarm_api.routing._pages import with_error_page
from swarm_api.routing.labels import has_router_labels
from swarm_api.routing_pb2 import Route
from swarm_api.specs_pb2 import ServiceSpec

_TCP_PORT = re.compile(r"([1-9][0-9]{0,4})(?:-[0-9]+)?(?:/tcp)?")


def add_routes(spec: ServiceSpec, project: Project, names: Names, section: Section) -> None:
    """Take `x-routes`. A route without a port gets the first TCP port of `expose`."""
    exposed = [int(port[1]) for port in map(_TCP_PORT.fullmatch, texts(section.get("expose"))) if port]
    if exposed and has_router_labels(spec):
        spec.exposed_port = min(exposed)  # as in Traefik

    def read(path: str, limit_bytes: int) -> bytes:
        return project.files.read(project.absolute(path), limit_bytes)

    def convert(entry: Any, position: Position) -> Route:
        try:
            route = read_entry(entry)
        except EntryError as error:
            sentences = (str(section.error(text, (*position, *inner))) for inner, text in error.problems)
            raise ComposeError(*sentences) from error
        if exposed and not route.port and not route.HasField("redirect"):
            route.port = exposed[0]
        if route.certificate_secret:
            route.certificate_secret = names.secrets[route.certificate_secret]
        if route.basic_auth.secret:
            route.basic_auth.secret = names.secrets[route.basic_auth.secret]
        try:
            return with_error_page(route, read)
        except ValueError as error:
            raise section.error(str(error), position) from error

    spec.routes.extend(section.warnings.each(section.items(ROUTES_KEY), convert))
