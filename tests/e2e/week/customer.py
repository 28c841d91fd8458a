"""A visitor who orders through each node in turn, tries /admin, and notes the answers."""

import base64
import contextlib
import hmac
import itertools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from testbed.host import Host
from testbed.visitor import FAILURES, Answer, Visitor
from tests.e2e.week.premises import Premises

_SITE = "https://shop.localhost"
_ITEM = "teapot"
_PAUSE_S = 0.25
_TIMEOUT_S = 15


@dataclass(frozen=True)
class Order:
    """An order that the shop has acknowledged."""

    receipt: str
    release: str
    sent_at: float
    answered_at: float

    @property
    def id(self) -> str:
        return self.receipt.split()[1]

    def is_signed_with(self, key: str) -> bool:
        return hmac.new(key.encode(), f"{self.id} {_ITEM}".encode(), "sha256").hexdigest() in self.receipt


class Customer:
    """Only appends to his lists, so others may read them while he shops."""

    def __init__(self, premises: Premises) -> None:
        self.orders: list[Order] = []
        self.failures: list[tuple[float, str]] = []  # with the time at which the order was sent
        self.intrusions: list[str] = []
        self._premises = premises
        roots = premises.folder / "roots.pem"
        roots.write_text(premises.swarm.cli("route", "ca").stdout)
        self._visitor = Visitor(premises.outside, roots)

    @contextlib.contextmanager
    def shopping(self) -> Iterator[None]:
        ended = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            visits = pool.submit(self._visit_until, ended)
            try:
                yield
            finally:
                ended.set()
            visits.result()

    def order(self, via: Host) -> Order | None:
        sent_at = time.time()
        try:
            answer = self._ask("/orders", via, {}, _ITEM.encode())
        except FAILURES as error:
            self.failures.append((sent_at, f"{time.strftime('%X')} via {via.name}: {error!r}"))
            return None
        if not answer.is_ok():
            self.failures.append((sent_at, f"{time.strftime('%X')} via {via.name}: {answer.status} {answer.text}"))
            return None
        order = Order(answer.text, answer.headers["X-Version"], sent_at, time.time())
        self.orders.append(order)
        return order

    def admin(self, via: Host, password: str = "") -> Answer:
        credentials = base64.b64encode(f"ann:{password}".encode()).decode()
        return self._ask("/admin", via, {"Authorization": f"Basic {credentials}"} if password else {})

    def _visit_until(self, ended: threading.Event) -> None:
        for via, guess in zip(itertools.cycle(self._premises.hosts), itertools.cycle(["", "wrong"])):
            if ended.wait(_PAUSE_S):
                return
            if via.powered():
                self.order(via)
            if via.powered():
                self._try_admin(via, guess)

    def _try_admin(self, via: Host, guess: str) -> None:
        with contextlib.suppress(*FAILURES):
            if "X-Version" in self.admin(via, guess).headers:  # even an error of the application is past the guard
                self.intrusions.append(f"{time.strftime('%X')} via {via.name} with the password {guess!r}")

    def _ask(self, path: str, via: Host, headers: dict[str, str], body: bytes | None = None) -> Answer:
        with self._visitor.connect(_SITE + path, via, _TIMEOUT_S) as connection:
            return connection.ask(headers, body)
