"""Where a request comes from, and whether another site has made a browser send it."""

from dataclasses import dataclass

from aiohttp import hdrs, web
from swarm_api.spec.web import origin_of, web_urls
from swarm_api.specs_pb2 import WebConfig
from swarm_api.types_pb2 import Remedy

from swarm_manager.errors import BadRequestError, DeniedError
from swarm_manager.http.gateway.proxies import client_behind, is_proxy, peer_address
from swarm_manager.rpc.peer_address import shown


@dataclass(frozen=True, slots=True)
class Visitor:
    """The client of a request, as it is beyond any trusted proxies."""

    address: str  # as in `Caller.address`; the port is 0 behind a proxy
    origin: str  # https://HOST[:PORT], by which the client says that it has reached this manager


_VISITOR = web.RequestKey("visitor", Visitor)


def visitor_of(request: web.Request) -> Visitor:
    """Return the client of a request that was admitted."""
    return request[_VISITOR]


def admit(request: web.Request, config: WebConfig) -> None:
    """Note the request's client. Raise DeniedError for a write or a WebSocket from another origin."""
    visitor = request[_VISITOR] = _identify(request, config)
    if request.method in (hdrs.METH_GET, hdrs.METH_HEAD) and hdrs.UPGRADE not in request.headers:
        return
    origin = request.headers.get(hdrs.ORIGIN)
    if origin is None:  # browsers always name it, and scripts have a token
        if hdrs.COOKIE in request.headers and hdrs.AUTHORIZATION not in request.headers:
            raise DeniedError("A request with a cookie needs an Origin header; scripts send a token instead.")
    elif origin != visitor.origin and origin not in web_urls(config):
        raise DeniedError(
            f"The request comes from a page at {origin_of(origin) or 'another origin'}, not at {visitor.origin}",
            Remedy(
                action="If that is your proxy, add it to the web page's URLs.",
                cli="if that is your proxy, name it with 'swarm-cli cluster update --web-url URL'",
                rpc="UpdateCluster",
            ),
        )


def _identify(request: web.Request, config: WebConfig) -> Visitor:
    if (peer_name := request.get_extra_info("peername")) is None:
        raise ConnectionResetError
    peer, port, *_ = peer_name
    own_host, own_port, *_ = request.get_extra_info("sockname")
    host = request.headers.get(hdrs.HOST) or shown(peer_address(own_host, own_port))  # health checks often name none
    if is_proxy(config, peer):
        host = request.headers.get(hdrs.X_FORWARDED_HOST, host).partition(",")[0].strip()
        peer, port = client_behind(config, peer, ",".join(request.headers.getall(hdrs.X_FORWARDED_FOR, ()))), 0
    if (origin := origin_of(f"https://{host}")) is None:
        raise BadRequestError("The request's Host header must be HOST[:PORT].")
    return Visitor(peer_address(peer, port), origin)
