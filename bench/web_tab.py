"""The cluster page in a tab of Chromium, with stopwatches that run in the browser."""

from __future__ import annotations

from playwright.sync_api import BrowserContext, WebSocket
from swarm_api.web_socket_pb2 import RequestFrame

_CREDIT = 100_000
# A timer that is set in an animation frame fires after that frame's layout and paint.
_INSTRUMENTS = """
window.drawn = (selector, count) => new Promise((resolve, reject) => {
    const check = () => {
        if (document.querySelectorAll(selector).length < count) return;
        observer.disconnect();
        requestAnimationFrame(() => setTimeout(() => resolve(Date.now() / 1000)));
    };
    const observer = new MutationObserver(check);
    observer.observe(document, { childList: true, subtree: true });
    setTimeout(() => reject(new Error(`${selector} was not drawn`)), 60000);
    check();
});
window.WebSocket = class extends WebSocket {
    constructor(...given) { super(...(window.socketArguments = given)); }
};
window.twins = [];
"""
_OPEN_TWIN = """(frames) => {
    const socket = new WebSocket(...socketArguments);
    socket.binaryType = "arraybuffer";
    socket.received = 0;
    socket.onopen = () => frames.forEach((frame) => socket.send(new Uint8Array(frame)));
    socket.onmessage = ({ data }) => { socket.received += data.byteLength; };
    twins.push(socket);
}"""
_FILE_SIZES = """performance.getEntries().filter((entry) => entry.encodedBodySize)
    .map((entry) => [entry.encodedBodySize, entry.decodedBodySize])"""


class Tab:
    """One tab. Times are seconds since the epoch."""

    def __init__(self, context: BrowserContext) -> None:
        self.page = context.new_page()
        self.page.add_init_script(_INSTRUMENTS)
        self.page.once("websocket", self._note_calls)  # later sockets are its twins
        self._frames: list[RequestFrame] = []

    def load(self, url: str, tasks: int) -> float:
        """Open the page, and return the seconds until it has drawn so many tasks."""
        self.page.goto(url, wait_until="commit")
        self.expect("[data-task]", tasks)
        return self.drawn_at() - float(self.page.evaluate("performance.timeOrigin / 1000"))

    def expect(self, selector: str, count: int = 1) -> None:
        """Begin to watch for elements."""
        self.page.evaluate("(given) => { window.expected = drawn(...given); }", [selector, count])

    def drawn_at(self) -> float:
        """Wait for the expected elements, and return when they were drawn."""
        return float(self.page.evaluate("expected"))

    def loaded_kb(self) -> tuple[float, float]:
        """Return the size of all files that were loaded: as they were sent, and unpacked."""
        sent, unpacked = zip(*self.page.evaluate(_FILE_SIZES), strict=True)
        return sum(sent) / 1000, sum(unpacked) / 1000

    def open_twin(self) -> None:
        """Open another socket with the calls that the page has made. Its answers are only counted."""
        self.page.evaluate(_OPEN_TWIN, [list(frame.SerializeToString()) for frame in self._frames])

    def twin_bytes(self) -> list[int]:
        """Return what each of these sockets has received since the last call; 0 for one that is closed."""
        counts: list[int] = self.page.evaluate("twins.map((twin) => twin.readyState === twin.OPEN ? twin.received : 0)")
        self.page.evaluate("twins.forEach((twin) => { twin.received = 0; })")
        return counts

    def _note_calls(self, socket: WebSocket) -> None:
        def note(payload: bytes | str) -> None:
            assert isinstance(payload, bytes)
            frame = RequestFrame.FromString(payload)
            frame.credit = _CREDIT
            self._frames.append(frame)

        socket.on("framesent", note)
