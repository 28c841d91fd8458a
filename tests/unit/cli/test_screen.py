"""The full-screen view of `swarm-cli top`: real screens, of a cluster in this process."""

import html
import io
import re
import shlex
import time
from collections.abc import Sequence

import grpc
import pytest
from swarm_api.containers_pb2 import ContainerUsage, NodeUsage
from swarm_api.control_pb2 import GetInfoResponse, ListNodesResponse
from swarm_api.objects_pb2 import Node
from swarm_api.types_pb2 import TaskState
from swarm_cli.render.nodes import node_table
from swarm_cli.render.text import Table
from swarm_cli.screen.actions import OwnCommands, command_for
from swarm_cli.screen.app import ClusterScreen
from swarm_cli.screen.feed import Data, Feed
from swarm_cli.screen.rows import Rows
from swarm_cli.session import Session
from swarm_manager.rpc.status import StatusError
from textual.events import Key
from textual.pilot import Pilot

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = [pytest.mark.long, pytest.mark.rest]

DEADLINE_S = 30.0


class Typed:
    """`Commands` that only remembers them."""

    def __init__(self) -> None:
        self.asked: list[str] = []

    def text(self, arguments: Sequence[str]) -> str:
        return shlex.join(("swarm-cli", *arguments))

    def output(self, arguments: Sequence[str]) -> str:
        self.asked.append(self.text(arguments))
        return "image: nginx\x1b[2J\n" + "line\n" * 100

    def run(self, arguments: Sequence[str]) -> None:
        raise AssertionError("a test has no terminal to lend")


class StillFeed(Feed):
    """A feed that has its data already."""

    def __init__(self, data: Data) -> None:
        super().__init__(Session().connect)
        self.data = data

    def start(self) -> None:
        """There is nothing to read."""


def screen(pilot: Pilot[None]) -> str:
    """What the terminal shows."""
    picture = pilot.app.export_screenshot(simplify=True)
    lines = re.findall(r"<text[^>]*>(.*?)</text>", picture, re.DOTALL)
    return html.unescape(" ".join(lines)).replace("\xa0", " ")


async def shows(pilot: Pilot[None], *texts: str, without: str = "") -> str:
    """Wait until the screen has all texts."""
    deadline = time.monotonic() + DEADLINE_S
    while True:
        shown = screen(pilot)
        if all(text in shown for text in texts) and not (without and without in shown):
            return shown
        assert time.monotonic() < deadline, (texts, shown)
        await pilot.pause(0.02)


@pytest.fixture
def app(cluster: ServedCluster, swarm: Run) -> ClusterScreen:
    """The view of a cluster with two services."""
    cluster.add_node("n2")
    for name in ("web", "db"):
        assert swarm("service", "create", "-d", "--name", name, "--replicas", "2", f"{name}:1").code == 0
    return ClusterScreen(Feed(Session().connect), Typed())


async def test_from_a_service_to_its_tasks_and_back(app: ClusterScreen) -> None:
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, "2/2 nodes", "4/4 tasks running", "n1", "n2")
        await pilot.press("2")
        await shows(pilot, "db:1", "web:1")
        await pilot.press("down", "enter")
        await shows(pilot, "web.1", "web.2", "of web", without="db.1")
        await pilot.press("escape")
        await shows(pilot, "db:1", "web:1")
        await pilot.press("6")
        await shows(pilot, "service web was created")


async def test_keys_show_the_commands_that_they_run(app: ClusterScreen) -> None:
    async with app.run_test(size=(80, 24)) as pilot:
        await pilot.press("2")
        await shows(pilot, "db:1")
        await pilot.press("l")
        await shows(pilot, "swarm-cli service logs -f --tail 100 db")
        await pilot.press("r")
        await shows(pilot, "swarm-cli service restart db", "y, or Esc")
        await pilot.press("escape")
        await shows(pilot, "q quit")
        await pilot.press("d")
        await shows(pilot, "$ swarm-cli service inspect db", r"image: nginx\x1b[2J")
        await pilot.press("escape")
        await shows(pilot, "db:1", "q quit")


async def test_a_filter_is_applied_while_it_is_typed(app: ClusterScreen) -> None:
    async with app.run_test(size=(80, 24)) as pilot:
        await pilot.press("3")
        await shows(pilot, "web.1", "db.1")
        for key in ("slash", *"web", "enter"):  # all at once, as over a slow line
            app.post_message(Key(key, key if len(key) == 1 else None))
        await shows(pilot, "web.1", 'with "web"', without="db.1")
        await pilot.press("o")
        await shows(pilot, "problems first")
        await pilot.press("escape")
        await shows(pilot, "db.1")
        await pilot.press("slash", "slash")
        await shows(pilot, 'with "/"')


async def test_the_busiest_task_comes_first_and_leads_to_its_log(cluster: ServedCluster, app: ClusterScreen) -> None:
    tasks = [*cluster.tasks("web"), *cluster.tasks("db")]
    for node in ("n1", "n2"):
        there = [(number, task) for number, task in enumerate(tasks) if task.node_id == node]
        uses = [ContainerUsage(task_id=task.id, cpus=number) for number, task in there]
        cluster.nodes.usage[node] = NodeUsage(containers=uses)
    async with app.run_test(size=(80, 24)) as pilot:
        await pilot.press("5")
        names = ["db.2", "db.1", "web.2", "web.1"]
        shown = await shows(pilot, "by cpu", *names)
        assert re.findall(r"(?:db|web)\.\d", shown) == names
        await pilot.press("up", "up", "l")  # the cursor stays on a task of the node that answered first
        await shows(pilot, f"swarm-cli task logs -f --tail 100 {tasks[3].id}")


async def test_columns_that_do_not_fit_are_named(cluster: ServedCluster, app: ClusterScreen, swarm: Run) -> None:
    assert swarm("service", "create", "-d", "--name", "long", f"example.com/{'x' * 30}:1").code == 0
    async with app.run_test(size=(80, 24)) as pilot:
        await pilot.press("3")
        await shows(pilot, "long.1", "Not shown: IMAGE;", without="example.com")
        await pilot.resize_terminal(140, 24)
        await shows(pilot, "example.com", without="Not shown")


async def test_a_lost_manager_is_named_and_the_list_stays(cluster: ServedCluster, app: ClusterScreen) -> None:
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, "n1", "n2")
        cluster.fails_next += [StatusError(grpc.StatusCode.PERMISSION_DENIED, "You may no longer.")] * 5
        await shows(pilot, "You may no longer.", "n1", "n2")
        cluster.fails_next.clear()
        await shows(pilot, "n1", without="You may no longer.")


async def test_of_many_nodes_only_the_visible_ones_are_rendered() -> None:
    nodes = [Node(id=f"id{number}") for number in range(500)]
    for number, node in enumerate(nodes):
        node.description.hostname = f"\x1b]0;m{number:03}"
    data = Data(GetInfoResponse(cluster_id="c"), ListNodesResponse(nodes=nodes, version=1))
    app = ClusterScreen(StillFeed(data), Typed())
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, r"\x1b]0;m000", "500")
        await pilot.press("end")
        await shows(pilot, "m499", without="m470")
        rendered: list[int] = []

        def table(some: Sequence[Node]) -> Table:
            rendered.append(len(some))
            return node_table(some)

        app.query_one(Rows).show(nodes, table, "")
        await shows(pilot, "m499")
        await pilot.press("home")
        await shows(pilot, "m000")
        assert rendered
        assert max(rendered) < 24


async def test_what_was_not_read_is_not_called_empty() -> None:
    data = Data(GetInfoResponse(cluster_id="c"), problem="The managers have no quorum.")
    async with ClusterScreen(StillFeed(data), Typed()).run_test(size=(80, 24)) as pilot:
        for key in "123":
            await pilot.press(key)
            assert "nothing here" not in await shows(pilot, "Reading ...", "no quorum")


def test_the_log_of_a_task_that_has_ended_stays_until_enter(
    cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.end_image("job:1", TaskState.TASK_STATE_COMPLETE)
    assert swarm("service", "create", "--name", "job", "--mode", "replicated-job", "job:1").code == 0
    monkeypatch.setattr("sys.stdin", io.StringIO("\n"))
    OwnCommands(Session()).run(command_for("l", cluster.tasks("job")[0]))
    assert capsys.readouterr().out.endswith("Press Enter to return.")


def test_without_a_terminal_it_says_what_to_use(cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("top")
    assert done.code == 2
    assert "terminal" in done.err
