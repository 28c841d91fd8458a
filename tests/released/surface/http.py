"""The facts of the HTTP APIs: the routes of the web port, the calls of the JSON API, and Docker's endpoints."""

import asyncio
from collections.abc import Iterator
from unittest.mock import Mock, patch

from aiohttp import web
from swarm_manager.http.docker.app import ROUTES
from swarm_manager.http.docker.translate.versions import NEWEST, OLDEST
from swarm_manager.http.gateway.app import make_server
from swarm_manager.http.gateway.statuses import HTTP_STATUSES
from swarm_manager.http.login.routes import WebLogins
from swarm_manager.rpc.permissions import read_rules

from tests.released.surface.facts import Fact


def facts() -> Iterator[Fact]:
    for route in _web_routes():
        yield f"http {route.method} {route.resource.canonical}", set()
    for path, rule in read_rules().items():
        if "user" in rule.roles and path.startswith("/swarm.v1."):
            answer = "lines" if rule.response_streams else "document"
            yield f"http POST /api/v1/{path.removeprefix('/swarm.v1.')}", {answer}
    yield "http statuses", {f"{code}={status:d}" for code, status in HTTP_STATUSES.items()}
    for route in ROUTES:
        yield f"docker {route.name}", {"read-only-socket"} if route.is_viewed else set()
    yield "docker versions", {f"1.{minor}" for minor in range(OLDEST[1], NEWEST[1] + 1)}


def _web_routes() -> list[web.AbstractRoute]:
    """Build the server, and return the routes that it hands to aiohttp. No request reaches its parts."""
    unused = Mock()
    with patch.object(web, "AppRunner", wraps=web.AppRunner) as runner:
        asyncio.run(make_server(unused, unused, WebLogins(unused, unused, unused), unused))
    (app,) = runner.call_args.args
    return list(app.router.routes())
