"""The options for the web page, which `init` and `cluster update` share."""

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

import click
from swarm_api.defaults import WEB_PORT
from swarm_api.specs_pb2 import WebConfig

from swarm_cli.flags.param_type import Number

F = TypeVar("F", bound=Callable[..., Any])

_OPTIONS = (
    click.option(
        "--web",
        type=click.Choice(["on", "off"]),
        help="Serve the web page and the JSON API on every manager. Default in a new cluster: on.",
    ),
    click.option("--web-port", type=Number(1, 65535), help=f"HTTPS port of the web page. Default: {WEB_PORT}."),
    click.option(
        "--web-url",
        multiple=True,
        metavar="URL",
        help="Public URL of the web page, such as a proxy's; repeatable. Replaces the list; '' empties it.",
    ),
    click.option(
        "--web-proxy",
        multiple=True,
        metavar="IP|CIDR",
        help="Proxy whose X-Forwarded headers are trusted; repeatable. Replaces the list; '' empties it.",
    ),
)
certificate_option = click.option(
    "--web-certificate",
    metavar="SECRET",
    help="Secret with the web page's certificate and key. '' uses a certificate from the cluster's CA.",
)


def web_options(command: F) -> F:
    """Add the options that need no cluster yet."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def apply_web(config: WebConfig, given: Mapping[str, Any]) -> None:
    """Change the settings whose options were given."""
    if given["web"] is not None:
        config.enabled = given["web"] == "on"
    if given["web_port"] is not None:
        config.port = given["web_port"]
    if given["web_url"]:
        config.public_urls[:] = [url for url in given["web_url"] if url]
    if given["web_proxy"]:
        config.trusted_proxies[:] = [proxy for proxy in given["web_proxy"] if proxy]
    if given.get("web_certificate") is not None:
        config.certificate_secret = given["web_certificate"]
