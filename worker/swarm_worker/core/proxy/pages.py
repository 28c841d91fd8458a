"""Users' pages in place of the proxy's own answers.

A page is a file that is named by its digest, and HAProxy sends it byte for byte. So none of it is in the configuration.
"""

import hashlib
from collections.abc import Iterable, Iterator

from swarm_api.routing._pages import MAX_PAGE_BYTES
from swarm_api.routing_pb2 import Route, RouteAssignment

from swarm_worker.core.proxy.plan import Machine
from swarm_worker.core.proxy.syntax import lua

_MAP = "pages.map"


def page_file(content: bytes) -> str:
    """Return the name of a page's file. It is empty if there is no page, or HAProxy would not start with it."""
    return f"{hashlib.sha256(content).hexdigest()[:32]}.html" if 0 < len(content) <= MAX_PAGE_BYTES else ""


def page_reply(content: bytes) -> str:
    """Write the end of a directive that answers with a page. It is empty if there is none."""
    file = page_file(content)
    return file and f"content-type '{_content_type(content)}' file {file} hdr cache-control no-store"


def page_files(routes: Iterable[RouteAssignment]) -> dict[str, bytes]:
    """Return the error pages and the pages of pauses, by the names of their files."""
    pages: set[bytes] = set()
    for assigned in routes:
        pages.update([assigned.route.error_page.content], (rule.page for rule in assigned.pauses))
    return {page_file(page): page for page in pages if page_file(page)}


def error_page_rules(route: Route) -> Iterator[str]:
    """Yield a backend's directives. They change only the answers that HAProxy makes itself."""
    if reply := page_reply(route.error_page.content):
        yield from (f"http-error status {status} {reply}" for status in (502, 503, 504))


def page_map(routes: Iterable[RouteAssignment]) -> dict[str, str]:
    """Return the map from routes to their error pages, if any has one."""
    files = {assigned.id: page_file(assigned.route.error_page.content) for assigned in routes}
    lines = "".join(f"{route_id} {file}\n" for route_id, file in files.items() if file)
    return {_MAP: lines} if lines else {}


def page_rules(routes: Iterable[RouteAssignment]) -> Iterator[str]:
    """Yield the frontend's rule that names the page for the answers of repeats.py, which no `http-error` changes."""
    if page_map(routes):
        yield f"http-request set-var(txn.page) var(req.route),map_str({_MAP})"


def page_script(machine: Machine, routes: Iterable[RouteAssignment]) -> str:
    """Return the start of the script, which reads the error pages into the table PAGES."""
    pages = {assigned.route.error_page.content for assigned in routes}
    types = {page_file(page): _content_type(page) for page in sorted(pages) if page_file(page)}
    return f"""local PAGES = {{}}
for name, content_type in pairs({lua(types)}) do
  local file = assert(io.open({lua(machine.directory)} .. "/" .. name, "rb"))
  PAGES[name] = {{content_type = content_type, body = file:read("a")}}
  file:close()
end
"""


def _content_type(content: bytes) -> str:
    """A page in another encoding names that itself, and a header would overrule it."""
    is_utf_8 = content.decode(errors="ignore").encode() == content
    return "text/html; charset=utf-8" if is_utf_8 else "text/html"
