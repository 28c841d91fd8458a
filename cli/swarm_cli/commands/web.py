"""`swarm-cli web`: a link that logs a browser in to the web page."""

import os
import sys
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import click
from swarm_api.client.errors import NoManagerError

from swarm_cli.errors import InputError
from swarm_cli.flags.common import format_option
from swarm_cli.flags.object_names import USER
from swarm_cli.local_cluster import local_ports
from swarm_cli.render.output import echo, warn
from swarm_cli.render.units import minute
from swarm_cli.session import current

if TYPE_CHECKING:
    from swarm_api.ca_pb2 import CreateLoginLinkResponse

    from swarm_cli.actions.find_web_page import WebPage


@click.command()
@click.option("--no-open", is_flag=True, help="Only print the link.")
@click.option(
    "--user", type=USER, default="", metavar="NAME", help="As root on a manager: user to log in as. Default: admin."
)
@click.option(
    "--url", metavar="https://HOST[:PORT]", help="Address at which the browser reaches the page. Default: detected."
)
@format_option
def web(no_open: bool, user: str, url: str | None) -> None:
    """Open the cluster's web page in a browser.

    Prints a link that logs you in, and opens it if this machine has a browser. The link works once, within ten minutes.
    With --format, it is not opened.
    """
    from swarm_api.spec.web import origin_of

    from swarm_cli.actions.find_web_page import find_web_page
    from swarm_cli.render.document import print_document

    if url is not None and origin_of(url) is None:
        raise InputError(f"--url must be https://HOST or https://HOST:PORT, not {url!r}.")
    local_ports(current().client)  # those of a local cluster may have been stopped
    link = _new_link(user)
    page = find_web_page(link, _api_addresses(), url)
    login_url = f"{page.url}/login#{link.secret}"
    if current().format != "table":
        document = {"url": login_url, "user": link.user, "ends_at": link.ends_at.ToJsonString()}
        print_document({**document, "fingerprint": page.fingerprint, "reachable": page.answers}, current().format)
        return
    echo(login_url)
    _explain(link, page)
    if not page.answers and url is None:
        warn(_unreachable(link, page))
    elif not no_open:
        _open_in_browser(login_url)


def _new_link(user: str) -> "CreateLoginLinkResponse":
    try:
        return current().client.login_link(user)
    except NoManagerError as error:
        raise NoManagerError(
            f"{error} A new login needs a quorum; a browser that is logged in already can still open the page of a "
            "manager that runs."
        ) from error


def _api_addresses() -> list[str]:
    """Return the addresses at which this client knows managers, beginning with the one that has answered."""
    client = current().client
    answered, endpoints = client.connection.endpoint, client.connection.endpoints
    if answered.is_local:
        info = client.info(stale=True)
        return [manager.address for manager in info.managers if manager.node_id == info.node_id]
    return [endpoint.address for endpoint in (answered, *endpoints) if not endpoint.is_local]


def _explain(link: "CreateLoginLinkResponse", page: "WebPage") -> None:
    echo(f"This link logs one browser in as {link.user}. Use it before {minute(link.ends_at)}.", err=True)
    if page.fingerprint:
        echo(
            "The browser may warn about the certificate, because the cluster's own CA signed it.\n"
            f"Continue if its SHA-256 fingerprint is {page.fingerprint}",
            err=True,
        )


def _unreachable(link: "CreateLoginLinkResponse", page: "WebPage") -> str:
    problem = f"This machine does not reach the cluster's page at {page.url}"
    if link.web.public_urls:
        return f"{problem}: check the proxy, or name another address with --url."
    port = urlsplit(page.url).port or 443
    return (
        f"{problem}: open that port, or keep 'ssh -N -L {port}:localhost:{port} MANAGER' running and use "
        f"--url https://localhost:{port}."
    )


def _open_in_browser(url: str) -> None:
    """Open the URL on a desktop. Elsewhere Python would start a text browser, which cannot show the page."""
    import webbrowser

    if sys.platform != "linux" or any(os.environ.get(name) for name in ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER")):
        webbrowser.open(url)
