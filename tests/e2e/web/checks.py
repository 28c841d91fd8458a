"""What must hold on every page: no errors, nothing from elsewhere, accessibility, and no sideways scrolling."""

import re
from collections.abc import Collection
from urllib.parse import urlsplit

from playwright.sync_api import BrowserContext, ConsoleMessage, Page, ViewportSize

from testbed.layout import CHECKOUT

DESKTOP = ViewportSize(width=1280, height=800)
PHONE = ViewportSize(width=375, height=740)

_AXE = CHECKOUT / "manager/web/node_modules/axe-core/axe.min.js"
_WCAG_AA = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]
_COLOUR_RULES = ["color-contrast", "link-in-text-block"]
# Halfway through a transition, colours have any contrast.
_FIND_VIOLATIONS = """async (runOnly) => {
    await new Promise(requestAnimationFrame);
    for (const animation of document.getAnimations()) {
        if (animation.effect.getComputedTiming().endTime < Infinity) animation.finish();
    }
    const { violations } = await axe.run({ runOnly, preload: false, resultTypes: ["violations"] });
    return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}\\n${node.failureSummary}`));
}"""
_REPORT_CSP_VIOLATIONS = """addEventListener("securitypolicyviolation", (event) =>
    console.error(`Content Security Policy: ${event.violatedDirective} blocked ${event.blockedURI}`))"""
_MEASURE_OVERFLOW = """Math.max(
    ...[...document.querySelectorAll("html, body, main")].map((box) => box.scrollWidth - box.clientWidth))"""


class Complaints:
    """Collects the console errors, exceptions, CSP violations and requests to other origins of a test's pages."""

    def __init__(self, origins: Collection[str]) -> None:
        self._own_addresses = {urlsplit(origin).netloc for origin in origins}
        self._seen: list[str] = []
        self._allowed: list[str] = []

    def allow(self, pattern: str) -> None:
        """Accept the complaints in which this regular expression is found, earlier ones too."""
        self._allowed.append(pattern)

    def unexpected(self) -> list[str]:
        return [text for text in self._seen if not any(re.search(pattern, text) for pattern in self._allowed)]

    def watch(self, context: BrowserContext) -> None:
        context.add_init_script(_REPORT_CSP_VIOLATIONS)
        context.on("console", self._on_console)
        context.on("weberror", lambda thrown: self._seen.append(f"exception: {thrown.error.stack or thrown.error}"))
        context.on("request", lambda request: self._on_request(request.url))
        context.on("page", lambda page: page.on("websocket", lambda socket: self._on_request(socket.url)))

    def _on_console(self, message: ConsoleMessage) -> None:
        if message.type == "error":
            self._seen.append(f"console: {message.text} ({message.location['url']})")

    def _on_request(self, url: str) -> None:
        address = urlsplit(url).netloc  # blob: and data: have none
        if address and address not in self._own_addresses:
            self._seen.append(f"request to another origin: {url}")


def assert_accessible(page: Page) -> None:
    """Check what the page shows now against WCAG 2.2 AA, dark and then light."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(_AXE.read_text())  # the CSP would refuse a script element
    violations = []
    for scheme, rules in (("dark", _COLOUR_RULES), ("light", _WCAG_AA)):
        page.emulate_media(color_scheme=scheme)
        violations += [f"{scheme}: {violation}" for violation in page.evaluate(_FIND_VIOLATIONS, rules)]
    assert not violations, "\n\n".join([f"{page.url} is not accessible", *violations])


def assert_fits(page: Page) -> None:
    """Check that the page does not scroll sideways. A table or a log in it may."""
    overflow = page.evaluate(_MEASURE_OVERFLOW)
    assert overflow <= 0, f"{page.url} is {overflow} px too wide for {page.viewport_size}"
