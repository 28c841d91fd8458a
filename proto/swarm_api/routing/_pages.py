"""The pages that the proxy sends in place of an application's answer."""

from collections.abc import Callable
from pathlib import PurePath

from swarm_api.routing_pb2 import Route

MAX_PAGE_BYTES = 30 * 1024  # with its headers, a page must fit into one of HAProxy's buffers
_ADVICE = "leave out large pictures and fonts, or load them from another host"

#: Returns the content of a file, given its path and a limit in bytes. Raises OSError.
Read = Callable[[str, int], bytes]


def check_page(content: bytes) -> None:
    """Raise ValueError unless the proxy can send this page."""
    if len(content) > MAX_PAGE_BYTES:
        raise ValueError(f"A page has at most {MAX_PAGE_BYTES // 1024} KiB; {_ADVICE}.")
    if b"\0" in content:  # HAProxy's scripts would cut the page off there
        raise ValueError("A page is text without NUL bytes; save it as UTF-8.")


def read_page(path: str, read: Read) -> bytes:
    """Return the content of a page, or raise ValueError."""
    try:
        content = read(path, MAX_PAGE_BYTES)
    except (OSError, ValueError) as error:  # a path may have a NUL
        reason = getattr(error, "strerror", None) or error
        raise ValueError(f"The page {path} cannot be used: {reason}.") from error
    if not content:
        raise ValueError(f"The page {path} is empty; write HTML into it.")
    check_page(content)
    return content


def with_error_page(route: Route, read: Read) -> Route:
    """Read the file that the route names into it. Only the file's name stays, so that no spec depends on a folder."""
    page = route.error_page
    if page.file:
        page.content = read_page(page.file, read)
        page.file = PurePath(page.file).name
    return route
