"""Visitors who write and read all the time, and note what the site has acknowledged and what has failed."""

import contextlib
import hashlib
import http.client
import json
import random
import socket
import ssl
import threading
import time
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.forward import socket_in
from testbed.host import Host

_VISITORS = 3
_PAUSE_S = 0.4
_TIMEOUT_S = 70  # longer than the proxy waits for a task
_BOUNDARY = "a-boundary-of-the-form"


@dataclass(frozen=True)
class Answer:
    """A response. Its status is 0 if none came, and the body then has the reason."""

    status: int
    body: bytes
    headers: Mapping[str, str]

    def field(self, name: str) -> object:
        return json.loads(self.body)[name]


@dataclass(frozen=True)
class Write:
    """A row that the site has acknowledged. A note may have an upload, with this URL and SHA-256."""

    text: str
    acknowledged_at: float
    url: str = ""
    digest: str = ""


@dataclass(frozen=True)
class Failure:
    began_at: float
    ended_at: float
    request: str
    answer: Answer

    def __str__(self) -> str:
        moment = time.strftime("%X", time.localtime(self.began_at))
        took = self.ended_at - self.began_at
        return f"{moment} {self.request}: {self.answer.status} after {took:.1f} s, {self.answer.body[:120]!r}"


class Browser:
    """Sends requests by HTTPS from a host to any of the nodes that are on, as DNS would lead it."""

    def __init__(self, host: Host, nodes: Sequence[Host], roots_file: Path) -> None:
        self._host = host
        self._nodes = nodes
        self._tls = ssl.create_default_context(cafile=roots_file)

    def ask(self, site: str, path: str = "/", form: Mapping[str, str | bytes] | None = None) -> Answer:
        """Send a GET, or post a form. Bytes in it are an upload."""
        node = random.choice([node for node in self._nodes if node.powered()])
        connection = http.client.HTTPConnection(site)
        try:
            with socket_in(self._host, socket.AF_INET) as plain, contextlib.closing(connection):
                plain.settimeout(_TIMEOUT_S)
                plain.connect((node.address, 443))
                connection.sock = self._tls.wrap_socket(plain, server_hostname=site)
                if form is None:
                    connection.request("GET", path)
                else:
                    kind = {"Content-Type": f"multipart/form-data; boundary={_BOUNDARY}"}
                    # A proxy may answer before it has the whole upload. Browsers still read that answer.
                    with contextlib.suppress(BrokenPipeError, ssl.SSLEOFError, ConnectionResetError):
                        connection.request("POST", path, _encode(form), kind)
                response = connection.getresponse()
                headers = {name.lower(): value for name, value in response.getheaders()}
                return Answer(response.status, response.read(), headers)
        except (OSError, http.client.HTTPException) as error:
            return Answer(0, f"{node.name}: {error!r}".encode(), {})


class Visitors:
    """They visit a site between `start` and `stop`, and repeat no request."""

    def __init__(self, browser: Browser, site: str) -> None:
        self.writes: list[Write] = []
        self.failures: list[Failure] = []
        self.requests = 0
        self._browser = browser
        self._site = site
        self._stopping = threading.Event()
        self._threads: list[threading.Thread] = []

    def start(self) -> None:
        self._threads = [threading.Thread(target=self._keep_visiting, daemon=True) for _ in range(_VISITORS)]
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Return once all requests have ended."""
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def _keep_visiting(self) -> None:
        visits = [self._read, self._read, self._write, self._upload, self._download, self._sign_up]
        while not self._stopping.wait(_PAUSE_S):
            random.choice(visits)()

    def _read(self) -> None:
        self._ask("/")

    def _write(self) -> None:
        form = {"text": f"note {uuid.uuid4()}"}
        if random.random() < 0.1:
            form["count"] = "yes"  # a job for the worker
        if self._ask("/add", form):
            self.writes.append(Write(form["text"], time.time()))

    def _sign_up(self) -> None:
        name = f"customer {uuid.uuid4()}"
        if self._ask("/sign-up", {"name": name}):
            self.writes.append(Write(name, time.time()))

    def _upload(self) -> None:
        text, photo = f"photo {uuid.uuid4()}", random.randbytes(random.randrange(1, 30_000))
        if answer := self._ask("/add", {"text": text, "file": photo}):
            self.writes.append(Write(text, time.time(), str(answer.field("url")), hashlib.sha256(photo).hexdigest()))

    def _download(self) -> None:
        if uploads := [write for write in self.writes if write.url]:
            upload = random.choice(uploads)
            self._ask(upload.url, digest=upload.digest)

    def _ask(self, path: str, form: Mapping[str, str | bytes] | None = None, digest: str = "") -> Answer | None:
        began = time.time()
        answer = self._browser.ask(self._site, path, form)
        self.requests += 1
        has_other_bytes = bool(digest) and hashlib.sha256(answer.body).hexdigest() != digest
        if answer.status == 200 and not has_other_bytes:
            return answer
        self.failures.append(Failure(began, time.time(), path, answer))
        return None


def _encode(form: Mapping[str, str | bytes]) -> bytes:
    """Return a multipart body. All uploads have one name, so replicas with separate files would reuse it."""
    body = b""
    for name, value in form.items():
        file_name = '; filename="photo.jpg"' if isinstance(value, bytes) else ""
        heading = f'--{_BOUNDARY}\r\nContent-Disposition: form-data; name="{name}"{file_name}\r\n\r\n'
        body += heading.encode() + (value if isinstance(value, bytes) else value.encode()) + b"\r\n"
    return body + f"--{_BOUNDARY}--\r\n".encode()
