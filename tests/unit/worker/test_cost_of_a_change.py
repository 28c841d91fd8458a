"""What one change costs a worker among 100 and among 1,000 services, counted in calls and commands."""

import cProfile
import random
from collections.abc import Callable
from pathlib import Path

import pytest
from swarm_api.dispatcher_pb2 import Assignment, SessionMessage
from swarm_api.types_pb2 import TASK_STATE_RUNNING
from swarm_worker.core.events import Container, Phase
from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.core.proxy.build import make_plan as proxy_plan
from swarm_worker.core.proxy.changes import commands_between
from swarm_worker.core.proxy.plan import Machine
from swarm_worker.logs.store import KeptLogs
from swarm_worker.net.firewall.virtual_ips import virtual_ips
from swarm_worker.net.overlay import OverlaySpec, Underlay
from swarm_worker.net.plan import make_plan as network_plan

from tests.unit.worker.fakes import FakeEngine, FilesOnDisk
from tests.unit.worker.net.assignments import ME, OTHER, endpoint, network, service
from tests.unit.worker.story import make_task
from tests.unit.worker.test_agent import at_work
from tests.unit.worker.waiting import until

MACHINE = Machine("/run/proxy", "/run/proxy/admin")
NEW_ENDPOINT = endpoint("ingress", "s0", 2, "10.128.99.1", OTHER)
among_many = pytest.mark.parametrize("count", [100, 1000])


def calls_in(work: Callable[[], object], name: str = "") -> int:
    """Count the calls of Python functions whose names begin with `name`."""
    profile = cProfile.Profile(builtins=False)
    profile.runcall(work)
    in_python = [entry for entry in profile.getstats() if not isinstance(entry.code, str)]  # 3.14 lists built-in ones
    return sum(entry.callcount for entry in in_python if entry.code.co_name.startswith(name))


def proxy(http_port: int = 80) -> Assignment:
    return Assignment(key="proxy", proxy={"config": {"http_port": http_port, "https_port": 443}})


def route(name: str, path: str = "") -> Assignment:
    settings = {"hosts": [f"{name}.example.com"], "port": 80, "path": path}
    return Assignment(key=f"route/{name}", route={"id": name, "service_id": name, "route": settings})


def routed_services(count: int) -> list[Assignment]:
    ingress = network("ingress", 0, ingress=True)
    ingress.network.subnet = "10.128.0.0/16"
    items = [ingress, proxy()]
    for number in range(count):
        high, low = divmod(number, 200)
        items.append(service("ingress", f"s{number}", f"10.128.{10 + high}.{low}"))
        items.append(endpoint("ingress", f"s{number}", 1, f"10.128.{20 + high}.{low}", OTHER))
        items.append(route(f"s{number}"))
    return items


@among_many
async def test_a_new_task_takes_two_calls_of_the_engine(tmp_path: Path, count: int) -> None:
    names = [f"t{number}" for number in range(count)]
    engine = FakeEngine(containers={name: Container(name, name, Phase.RUNNING) for name in names})
    async with at_work(tmp_path, engine) as node:
        node.assign(*map(make_task, names))
        node.agent.reports.acknowledge(node.agent.reports.batch(count))
        node.agent.apply(SessionMessage(term=1, sequence=1, set=[Assignment(key="task/new", task=make_task("new"))]))
        await until(lambda: node.state("new") == TASK_STATE_RUNNING)
        assert engine.calls == ["create new", "start c-new"]
        assert len(node.agent.reports) == 1


@among_many
def test_a_new_endpoint_changes_one_chain_and_three_entries(count: int) -> None:
    items = routed_services(count)
    before = network_plan(items, ME)
    after = network_plan([*items, NEW_ENDPOINT], ME, before=before)
    old, new = (OverlaySpec.of(plan.networks["ingress"], Underlay("", 0, 1500)) for plan in (before, after))
    assert len(old.entries ^ new.entries) == 3
    assert len(virtual_ips(after).change(virtual_ips(before)).splitlines()) == 2


@among_many
def test_a_new_endpoint_reaches_the_proxy_without_a_reload_or_new_maps(count: int) -> None:
    items = routed_services(count)
    before = proxy_plan(items, MACHINE)
    after = proxy_plan([*items, NEW_ENDPOINT], MACHINE, before=before)
    assert len(commands_between(before, after)) == 4
    assert after.shared is before.shared


def test_a_check_at_rest_and_a_change_in_another_network_cost_the_same_among_more_services() -> None:
    def costs(count: int) -> tuple[int, int]:
        items = [item for item in routed_services(count) if not item.HasField("proxy")]
        before = network_plan(items, ME)
        at_rest = calls_in(lambda: network_plan(items, ME, before=before))
        return at_rest, calls_in(lambda: network_plan([*items, network("other", 200)], ME, before=before))

    costs(1)  # fills the caches of addresses
    assert costs(1000) == costs(100)


@pytest.mark.parametrize("seed", range(3))
def test_plans_that_reuse_earlier_ones_equal_new_ones(seed: int) -> None:
    draw = random.Random(seed)
    choices = [*routed_services(3), NEW_ENDPOINT, proxy(8080), route("s0", "/api"), route("s1", "no path")]
    choices.append(Assignment(key="withdrawn", withdrawn=True))
    items = {item.key: item for item in choices}
    of_network = of_proxy = None
    for _ in range(150):
        item = draw.choice(choices)
        items[item.key] = item
        if draw.random() < 0.3:
            del items[item.key]
        machine = MACHINE if draw.random() < 0.9 else Machine("/other", "/other/admin")
        rejected = [item.key] if draw.random() < 0.1 else []
        of_network = network_plan(items.values(), ME, before=of_network)
        of_proxy = proxy_plan(items.values(), machine, rejected, of_proxy)
        assert of_network == network_plan(items.values(), ME)
        assert of_proxy == proxy_plan(items.values(), machine, rejected)


def test_an_unchanged_resolv_conf_is_not_opened(tmp_path: Path) -> None:
    files = FilesOnDisk(tmp_path)
    files.write_resolv_conf(make_task("t1"), "old")
    assert calls_in(lambda: files.update_resolv_conf("t1", "old"), "open") == 0
    assert calls_in(lambda: files.update_resolv_conf("t1", "new"), "open") > 0


def test_a_listing_of_kept_logs_reads_only_the_record_that_changed(tmp_path: Path) -> None:
    draw = random.Random(0)
    writer, reader = KeptLogs(tmp_path), KeptLogs(tmp_path)
    for step in range(60):
        task_id = f"t{draw.randrange(10)}"
        is_written = draw.random() < 0.8
        if is_written:
            writer.note_lost_end(KeptLog(task_id, "c", ended_ns=step))
        else:
            writer.remove(task_id)
        assert calls_in(reader.all, "read_bytes") == is_written
        assert reader.all() == KeptLogs(tmp_path).all()
