"""Judges the shop by its customer's notes, the engines, PostgreSQL and plain restic. The managers are only compared.

What must never happen fails at once. What must come about has until the deadline.
"""

import hashlib
import subprocess
import time
from collections.abc import Callable
from http import HTTPStatus

from testbed.errors import TestbedError
from testbed.swarm import Document
from testbed.visitor import FAILURES
from tests.e2e.week.customer import Customer
from tests.e2e.week.premises import DEADLINE_S, RECEIPTS
from tests.e2e.week.shop import UNMIGRATED, Shop

DATABASE = "shop_data"
DATA = (DATABASE, RECEIPTS)


class Judge:
    """Raises AssertionError for what is wrong."""

    def __init__(self, shop: Shop, customer: Customer) -> None:
        self._shop = shop
        self._customer = customer
        self._premises = shop.premises
        self._swarm = shop.premises.swarm
        self._judged_at = 0.0
        self._given_up: dict[str, set[str]] = {name: set() for name in DATA}
        self._snapshots: dict[str, str] = {}  # the latest of each of DATA

    def check(self) -> None:
        """Judge all that has happened since the last time, once the shop has healed."""
        for requirement in (self.web_is_whole, self._every_node_serves, self.status_is_true, self._history_is_true):
            self.eventually(requirement)
        self._only_live_releases_answered()
        self._listed_backups_exist()
        for name in DATA:
            owed = self.owed(name)
            lost = owed - self.stored(name)
            assert not lost, f"{name} lacks {len(lost)} of {len(owed)} acknowledged orders, such as {min(lost)}"

    def eventually(self, requirement: Callable[[], None]) -> None:
        deadline = time.monotonic() + DEADLINE_S
        while True:
            self._nothing_forbidden_happened()
            try:
                return requirement()
            except (AssertionError, TestbedError, *FAILURES):
                if time.monotonic() > deadline:
                    raise
            time.sleep(1)

    # -- releases

    def web_is_whole(self) -> None:
        live = self._shop.live
        releases = [container.release for container in self._premises.ready("web")]
        assert releases == [live.release] * live.replicas, f"{releases} are ready, for {live}"

    def _nothing_forbidden_happened(self) -> None:
        assert not self._customer.intrusions, f"/admin was open: {self._customer.intrusions}"
        for service in ("web", "report"):
            for container in self._premises.started(service):
                assert not container.release.endswith(UNMIGRATED), f"{service} started as {container.release}"

    def _every_node_serves(self) -> None:
        live = self._shop.live
        former_passwords = {setup.password for setup in self._shop.recent} - {live.password}
        for host in self._premises.hosts:
            for _ in range(live.replicas):
                order = self._customer.order(host)
                assert order, f"an order failed: {self._customer.failures[-1]}"
                assert order.is_signed_with(live.signing_key), f"{order} lacks the key of {live}"
            assert self._customer.admin(host, live.password).is_ok(), f"{host.name} refuses {live.password}"
            for password in ("", *former_passwords):
                status = self._customer.admin(host, password).status
                assert status == HTTPStatus.UNAUTHORIZED, f"{host.name} answers {status} to {password!r}"

    def _only_live_releases_answered(self) -> None:
        since, self._judged_at = self._judged_at, time.time()
        orders = [order for order in self._customer.orders if order.answered_at >= since]
        migrated_at = dict(
            row.split("|") for row in self._sql("select release, extract(epoch from at) from migrations")
        )
        for order in orders:
            keys = [setup.signing_key for setup in self._shop.recent if setup.release == order.release]
            assert any(map(order.is_signed_with, keys)), f"{order} is of none of {self._shop.recent}"
            assert float(migrated_at.get(order.release, "inf")) < order.answered_at, f"{order} preceded its migration"
        self._shop.recent = {self._shop.live}

    # -- data

    def owed(self, name: str) -> set[str]:
        """Return the orders that the database or the folder must have."""
        return {order.id for order in self._customer.orders} - self._given_up[name]

    def stored(self, name: str) -> set[str]:
        """Return the orders that the database has, or whose receipts are in the folder byte for byte."""
        if name == DATABASE:
            return set(self._sql("select id from orders"))
        host = self._premises.only("receipts").host
        listed = host.run(["find", RECEIPTS, "-type", "f", "-exec", "sha256sum", "{}", "+"], check=False)
        lines = set(listed.stdout.splitlines())
        return {
            order.id
            for order in self._customer.orders
            if f"{hashlib.sha256(order.receipt.encode()).hexdigest()}  {RECEIPTS}/{order.id}" in lines
        }

    def note_restore(self, names: tuple[str, ...], backed_up_at: float) -> None:
        """Give up the orders between the start of a backup and the end of its restore, which is now."""
        restored_at = time.time()

        def customer_has_moved_on() -> None:
            assert self._customer.orders[-1].sent_at > restored_at, f"orders fail: {self._customer.failures[-1:]}"

        self.eventually(customer_has_moved_on)
        orders = self._customer.orders
        between = {order.id for order in orders if order.answered_at > backed_up_at and order.sent_at < restored_at}
        for name in names:
            self._given_up[name] |= between

    def backup_has(self, name: str, owed: set[str]) -> None:
        """Read the latest backup that `backups ls` lists."""
        [series] = (series for series in self._series() if series["spec"]["annotations"]["name"] == name)
        snapshot = series["records"][-1]["snapshot_id"]
        repository = self._premises.target / series["spec"]["repository"]
        restic = ["restic", "--no-cache", "--no-lock", "-r", repository, "-p", self._premises.passphrase]
        content = subprocess.run([*restic, "dump", snapshot, "/"], capture_output=True, check=True).stdout
        lacking = [order for order in owed if order.encode() not in content]
        assert not lacking, f"the backup of {name} lacks {len(lacking)} of {len(owed)} orders"
        self._snapshots[name] = snapshot

    def _sql(self, statement: str) -> list[str]:
        return self._premises.only("db").run("psql", "-Atc", statement).split()

    # -- what the managers say

    def status_is_true(self) -> None:
        """Compare `service ls` and `route ls` with the engines."""
        listed = self._swarm.ask("service", "ls")
        ids = {service["spec"]["annotations"]["name"]: service["id"] for service in listed["services"]}
        specs = {service["id"]: service["spec"] for service in listed["services"]}
        for service in ("web", "db", "receipts"):
            service_id = ids[f"shop_{service}"]
            progress = listed["progress"][service_id]
            ready = self._premises.ready(service)
            said = f"{len(ready)} of {service} are ready, and 'service ls' says {progress}"
            assert progress["running"] == len(ready), said
            is_whole = len(ready) == specs[service_id]["replicated"]["replicas"]
            is_held_up = service == "web" and self._shop.is_web_held_up
            assert (progress["verdict"] == "converged") == (is_whole and not is_held_up), said
        routes = [route for route in self._swarm.ask("route", "ls")["routes"] if route["stack"] == "shop"]
        tasks = {container.task_id for container in self._premises.ready("web")}
        assert len(routes) == 2, routes
        for route in routes:
            assert {target["task_id"] for target in route["targets"] if target["serving"]} == tasks, (route, tasks)
            assert route["judgement"]["state"] == "serving", route

    def _history_is_true(self) -> None:
        for revision in self._swarm.ask("stack", "history", "shop")["revisions"]:
            if revision["number"] in self._shop.worked:
                assert revision["outcome"] == "succeeded", f"it worked: {revision}"
            if revision["number"] in self._shop.failed:
                assert revision["outcome"] == "failed", f"it failed: {revision}"

    def _listed_backups_exist(self) -> None:
        listed = set()
        for series in self._series():
            snapshots = self._premises.target / series["spec"]["repository"] / "snapshots"
            for record in series["records"]:
                assert any(snapshots.glob(record["snapshot_id"] + "*")), f"the target lacks {record}"
                listed.add(record["snapshot_id"])
        assert listed >= set(self._snapshots.values()), f"'backups ls' lacks one of {self._snapshots}"

    def _series(self) -> list[Document]:
        return [status["series"] for status in self._swarm.ask("backups", "ls")]
