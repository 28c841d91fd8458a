"""Tables, documents, times and sizes."""

import io
import re

import pytest
from google.protobuf.json_format import ParseDict
from google.protobuf.timestamp_pb2 import Timestamp
from rich.console import Console
from swarm_api.client.waiting import Convergence
from swarm_api.objects_pb2 import Config, Network, Service, Task
from swarm_api.text.plain_data import to_data
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import PortConfig
from swarm_cli.commands.network import network_table
from swarm_cli.render.progress import progress
from swarm_cli.render.tasks import ports_text, task_table
from swarm_cli.render.text import Cell, Column, Table, fitting, plain_lines, rich_table
from swarm_cli.render.units import ago


def test_ago() -> None:
    assert ago(Timestamp(seconds=100), now_s=280) == "3 minutes ago"
    assert ago(Timestamp(seconds=100), now_s=100.5) == "just now"
    assert ago(Timestamp(), now_s=100) == ""


def test_sizes() -> None:
    assert [size(n) for n in (0, 1023, 1536, 2**30)] == ["0 B", "1023 B", "1.5 KiB", "1 GiB"]


@pytest.mark.parametrize(
    ("published", "text"),
    [
        ([(8080, 80), (9000, 90)], "*:8080->80/tcp, *:9000->90/tcp"),
        ([(8000, 80), (8001, 80), (8002, 80)], "*:8000-8002->80/tcp"),
        ([(8000, 80), (8001, 81), (8002, 82)], "*:8000-8002->80-82/tcp"),
        ([(8000, 80), (8001, 80), (8002, 81)], "*:8000-8001->80/tcp, *:8002->81/tcp"),
        ([(0, 80)], "*:?->80/tcp"),
    ],
)
def test_published_ports_that_follow_each_other_are_a_range(published: list[tuple[int, int]], text: str) -> None:
    assert ports_text([PortConfig(published_port=port, target_port=target) for port, target in published]) == text


def test_a_port_on_one_address_shows_it() -> None:
    addresses = enumerate(["", "127.0.0.1", "::1", "0.0.0.0"], 80)
    ports = [PortConfig(published_port=port, target_port=80, host_ip=address) for port, address in addresses]
    assert ports_text(ports) == "*:80->80/tcp, 127.0.0.1:81->80/tcp, [::1]:82->80/tcp, *:83->80/tcp"


def test_a_document_is_what_protobuf_reads_back() -> None:
    service = Service(id="x", pending_delete=True)
    service.meta.created_at.seconds = 5
    service.spec.replicated.replicas = 2**40
    service.spec.update.delay.seconds = 3
    service.spec.update.max_failure_ratio = 0.5
    service.spec.annotations.labels["a"] = "b"
    service.spec.task.container.mounts.add(type=1, target="/x")
    data = to_data(service, with_empty=False)
    assert data["spec"]["replicated"]["replicas"] == 2**40
    assert data["spec"]["task"]["container"]["mounts"] == [{"type": "volume", "target": "/x"}]
    del service.spec.task.container.mounts[:]  # protobuf reads the names of the .proto files only, not words
    assert ParseDict(to_data(service, with_empty=False), Service()) == service
    config = Config(id="y", replaced_by="z")
    assert ParseDict(to_data(config, with_empty=True), Config()) == config


class _Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def table() -> Table:
    made = Table([Column("ID"), Column("SIZE", right=True, rank=2), Column("WHY", may_wrap=True), Column("X", rank=1)])
    made.add("a1", Cell("10", "green"), "because of a rather long reason", "")
    made.add("b", "5", "", "")
    return made


def test_piped_tables_are_aligned_and_whole() -> None:
    assert plain_lines(table()) == [
        "ID   SIZE   WHY                               X",
        "a1     10   because of a rather long reason",
        "b       5",
    ]


def test_on_a_narrow_terminal_the_least_important_columns_go() -> None:
    assert [column.title for column in fitting(table(), 80).columns] == ["ID", "SIZE", "WHY"]
    assert [column.title for column in fitting(table(), 30).columns] == ["ID", "WHY"]
    assert [column.title for column in fitting(table(), 5).columns] == ["ID", "WHY"]


def test_on_a_narrow_terminal_long_names_are_cut_and_not_the_columns_next_to_them() -> None:
    made = Table(
        [Column("ID"), Column("NAME"), Column("NODE"), Column("CURRENT STATE"), Column("ERROR", may_wrap=True)]
    )
    made.add("a44a5fdbbvrv", "shop_" + "long" * 12, "n1", "Running", "exited with code 255")
    console = Console(width=66, file=io.StringIO())
    with console.capture() as capture:
        console.print(rich_table(made, console.width))
    (header, first, *_) = capture.get().splitlines()
    assert header.split() == ["ID", "NAME", "NODE", "CURRENT", "STATE", "ERROR"]
    assert first.startswith("a44a5fdbbvrv  shop_long")
    assert "…  n1    Running" in first


def test_the_last_error_of_a_slot_is_long_and_those_before_it_are_short() -> None:
    failed = [Task(id=f"t{number}", service_id="s1", slot=1 + number // 3) for number in range(6)]
    for task in failed[1:]:  # the first waits, and says nothing yet
        task.status.err = "no such image: " + "x" * 300
    errors = [row[6].text for row in task_table(failed, {}).rows if isinstance(row[6], Cell)]
    assert [len(error) for error in errors] == [0, 200, 80, 200, 80, 80]
    assert len(task_table(failed, {}, whole=True).rows[2][6].text) == 315  # type: ignore[union-attr]  # a Cell


def test_a_task_that_left_a_network_problem_says_so() -> None:
    tasks = [Task(id="new", slot=1, replaces="old", evades_network_fault=True), Task(id="old", slot=1)]
    errors = [row[6].text for row in task_table(tasks, {}).rows if isinstance(row[6], Cell)]
    assert errors == ["", "replaced: its node had a network problem"]


def test_a_narrow_terminal_shows_whole_subnets() -> None:
    network = Network(id="tlo8egpqfyuq", subnet="10.200.100.0/24", vni=4099)
    network.spec.annotations.name = "warehouse_front"
    network.meta.created_at.seconds = 1
    shown = io.StringIO()
    Console(file=shown, width=80).print(rich_table(fitting(network_table([network]), 80), 80))
    assert "10.200.100.0/24" in shown.getvalue()


def test_live_progress_leaves_room_for_what_the_terminal_shows_of_ctrl_c(monkeypatch: pytest.MonkeyPatch) -> None:
    terminal = _Terminal()
    monkeypatch.setattr("sys.stderr", terminal)
    monkeypatch.setenv("COLUMNS", "60")
    waiting = Convergence("id", "web", is_job=False, wanted=1, running=0, done=False, waiting_for="no node " * 20)
    with progress(quiet=False) as shown:
        shown.show([waiting])
    lines = re.sub(r"\x1b\[[?0-9;]*[a-zA-Z]", "", terminal.getvalue()).splitlines()
    assert any("no node" in line for line in lines)
    assert max(map(len, lines)) <= 60 - len("^C")
