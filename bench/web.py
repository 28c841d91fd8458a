"""What the web page costs: one real manager, Chromium, and workers that only pretend to run tasks.

Measured   size        kB of all files of the cluster page as they are sent; next to them unpacked
           memory      MiB that the manager has more than with the page off: before a visit, and after one
           change      ms from a request for one more replica until its block is drawn, with few tasks and with all.
                       Floor: until a gRPC Watch has the same task
           first view  seconds from opening the page, with an empty cache, until all tasks are drawn. No other page is
                       open, so the manager has prepared nothing. Peer: the Python client lists the same objects
           CPU         of the manager with --pages pages open, at rest and with a change each second. Floor: the same
                       with none open. One page is real; the others are sockets that make the same calls
Machine    browser, manager and workers share its cores
"""

from __future__ import annotations

import argparse
import contextlib
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from playwright.sync_api import Browser, StorageState, ViewportSize
from swarm_api.client.client import replicated
from swarm_api.control_pb2 import WatchMessage, WatchRequest
from swarm_api.objects_pb2 import OBJECT_KIND_TASK
from swarm_api.specs_pb2 import WebConfig
from swarm_manager.http.gateway.page_files import BUILT_PAGE

from bench.figures import Check, Figure, Limit, Report
from bench.fleet import Fleet, client_of, managers_up
from bench.web_tab import Tab
from testbed.browser import chromium
from testbed.process import cpu_seconds, resident_bytes
from tests.integration.manager.processes import ManagerProcess
from tests.ports import free_ports

WAIT_S, SETTLE_S = 360.0, 3.0
VIEWS = 5
SCREEN = ViewportSize(width=1440, height=900)
SCALED = "scaled"


class Run:
    """The cluster under measurement, and what was found."""

    def __init__(self, manager: ManagerProcess, browser: Browser, options: argparse.Namespace) -> None:
        assert manager.process is not None
        self.report = Report("web")
        self._manager, self._pid, self._browser, self._options = manager, manager.process.pid, browser, options
        self._client = client_of([manager])
        self._port = free_ports(1)[0]
        self._origin = f"https://127.0.0.1:{self._port}"
        self._session: StorageState | None = None
        self._replicas = self._tasks = 1

    def first_visit(self) -> None:
        """Turn the page on, log in, and measure its size and the manager's memory."""
        self._client.services.create(replicated(SCALED, "app:1"))
        self._client.edit_cluster(lambda spec: spec.ClearField("web"))
        off = self._memory_mib()
        self._client.edit_cluster(lambda spec: spec.web.CopyFrom(WebConfig(enabled=True, port=self._port)))
        unvisited = self._memory_mib()
        with self._tab() as tab:
            tab.page.goto(f"{self._origin}/login#{self._client.login_link().secret}")
            tab.page.locator("[data-task]").wait_for()
            self._session = tab.page.context.storage_state()
        with self._tab() as tab:
            tab.load(self._origin, self._tasks)
            sent, unpacked = tab.loaded_kb()
        self._add("first page", "kB", [sent], [unpacked], "unpacked", 200)
        self._add("more memory, before a visit", "MiB", [unvisited - off], [off], "in all, page off", 12)
        self._add("more memory, after a visit", "MiB", [self._memory_mib() - off], [off], "in all, page off", 12)

    def fill(self, fleet: Fleet) -> None:
        """Create all services, and wait until their tasks run."""
        for number in range(self._options.services):
            self._client.services.create(replicated(f"app{number}", "app:1", replicas=self._options.replicas))
            self._tasks += self._options.replicas
        fleet.wait(lambda now: now.running == self._tasks, f"{self._tasks} running tasks", WAIT_S)

    def first_views(self) -> None:
        """Measure how long the page takes to open, and what memory stays in use when it is closed."""
        before, views_s = self._memory_mib(), []
        for number in range(VIEWS):
            with self._tab() as tab:
                views_s.append(tab.load(self._origin, self._tasks))
                if self._options.screenshot and not number:
                    tab.page.screenshot(path=self._options.screenshot)
            after = self._memory_mib()
        listings_s = [self._listing_s() for _ in range(VIEWS)]
        self._add(f"first view of {self._tasks} tasks", "s", views_s, listings_s, "listings", 3)
        self._add("more memory, after these views", "MiB", [after - before], [before], "in all, before")

    def changes(self) -> None:
        """Measure how long changes take to the screen."""
        what, drawn_ms, watched_ms = f"change to screen, from {self._tasks} tasks", [], []
        watch = self._manager.control.Watch(WatchRequest(kinds=[OBJECT_KIND_TASK]))
        next(iter(watch))
        with self._tab() as tab, ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as at_end:
            at_end.callback(watch.cancel)
            tab.load(self._origin, self._tasks)
            for _ in range(self._options.changes):
                time.sleep(random.uniform(0.5, 1.0))  # out of step with the manager's timers
                tab.expect(f'[data-task="{SCALED}.{self._replicas + 1}"]')
                watched, began = pool.submit(_seen_at, watch, self._replicas + 1), time.time()
                self._add_replica()
                drawn_ms.append((tab.drawn_at() - began) * 1000)
                watched_ms.append((watched.result(WAIT_S) - began) * 1000)
        self._add(what, "ms", drawn_ms, watched_ms, "Watch")
        self._add(f"{what}, p95", "ms", [_p95(drawn_ms)], [_p95(watched_ms)], "Watch", 300)

    def open_pages(self) -> None:
        """Measure the processor time that open pages add."""
        loads = {"at rest": False, "a change a second": True}
        floors = {load: self._cpu_percent(with_changes=changes) for load, changes in loads.items()}
        with self._tab() as tab:
            tab.load(self._origin, self._tasks)
            time.sleep(SETTLE_S)
            tab.twin_bytes()  # Playwright reports the page's calls only while it is asked something
            for _ in range(self._options.pages - 1):
                tab.open_twin()
            for load, changes in loads.items():
                tab.twin_bytes()
                more = self._cpu_percent(with_changes=changes) - floors[load]
                what = f"more CPU for {self._options.pages} pages, {load}"
                self._add(what, "% of a core", [more], [floors[load]], "in all, none open", 10)
            received = tab.twin_bytes()
        self.report.checks.append(Check("all sockets were served to the end", all(received), f"bytes: {received}"))

    @contextlib.contextmanager
    def _tab(self) -> Iterator[Tab]:
        with self._browser.new_context(storage_state=self._session, viewport=SCREEN) as context:
            yield Tab(context)

    def _add_replica(self) -> None:
        self._replicas += 1
        self._tasks += 1
        self._client.services.scale(SCALED, self._replicas)

    def _listing_s(self) -> float:
        began = time.monotonic()
        self._client.nodes.list()
        self._client.services.list()
        self._client.tasks.list()
        return time.monotonic() - began

    def _cpu_percent(self, *, with_changes: bool) -> float:
        time.sleep(SETTLE_S)
        began, used_s = time.monotonic(), cpu_seconds(self._pid)
        for second in range(1, self._options.cpu_s + 1):
            if with_changes:
                self._add_replica()
            time.sleep(max(0, began + second - time.monotonic()))
        return 100 * (cpu_seconds(self._pid) - used_s) / (time.monotonic() - began)

    def _memory_mib(self) -> float:
        time.sleep(SETTLE_S)
        return resident_bytes(self._pid) / 2**20

    def _add(self, what: str, unit: str, ours: list[float], peer: list[float], peer_name: str, aim: float = 0) -> None:
        self.report.figures.append(Figure(what, unit, ours, peer, peer_name, [Limit("median", aim)] if aim else []))
        print(f"  {what}: {statistics.median(ours):.3g} {unit}", file=sys.stderr, flush=True)


def _seen_at(watch: Iterable[WatchMessage], slot: int) -> float:
    next(event for message in watch for event in message.events if event.object.task.slot == slot)
    return time.time()


def _p95(samples: Sequence[float]) -> float:
    return statistics.quantiles(samples, n=20, method="inclusive")[-1]


def main(argv: Sequence[str] | None = None) -> int:
    options = _parser().parse_args(argv)
    if not BUILT_PAGE.exists():
        sys.exit("bench web: the page is not built; run scripts/setup.")
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="web-", dir=options.folder)))
        managers = stack.enter_context(managers_up(folder, 1))
        run = Run(managers[0], stack.enter_context(chromium()), options)
        run.first_visit()
        fleet = Fleet(managers, options.workers, folder, options.processes)
        stack.callback(fleet.stop)
        fleet.wait(lambda now: now.sessions == options.workers, "the workers' sessions", WAIT_S)
        run.changes()
        run.fill(fleet)
        run.first_views()
        run.changes()
        run.open_pages()
    run.report.print()
    return 1 if run.report.failed else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    numbers = {
        "workers": 500,
        "services": 150,
        "replicas": 100,
        "pages": 10,
        "changes": 40,
        "cpu-s": 20,
        "processes": 2,
    }
    for name, number in numbers.items():
        parser.add_argument(f"--{name}", type=int, default=number, help=f"default: {number}")
    parser.add_argument("--folder", default="/var/tmp", help="for the manager's disk (default: /var/tmp)")
    parser.add_argument("--screenshot", type=Path, metavar="FILE.png", help="save the page with all tasks")
    return parser


if __name__ == "__main__":
    sys.exit(main())
