"""The commands that print logs, from the client through a manager to nodes that have nothing but logs."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import chain, islice
from pathlib import Path

import grpc
import pytest
from swarm_api.client.client import Client
from swarm_api.client.errors import InvalidRequestError
from swarm_api.client.log_merge import LogLine, LogOptions
from swarm_api.containers_pb2 import LogSelection
from swarm_api.kinds import TASK
from swarm_api.types_pb2 import TaskState
from swarm_cli.render.logs import LogWriter
from swarm_manager.errors import NotFoundError, RefusedError, UnavailableError
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.conftest import Run
from tests.unit.container_logs import STDERR, Frame
from tests.unit.served_cluster import ServedCluster, on_loop

pytestmark = [pytest.mark.long, pytest.mark.rest]


@pytest.fixture(autouse=True)
def web(cluster: ServedCluster, swarm: Run) -> None:
    """A service with two tasks, each of which has printed a line."""
    assert swarm("service", "create", "-d", "--name", "web", "--replicas", "2", "nginx:1").code == 0
    first, second = cluster.tasks("web")
    write(cluster, first.id, Frame(1, b"one\n"), Frame(4, b"four\n", STDERR))
    write(cluster, second.id, Frame(2, b"two\n"), Frame(3, b"\x1b[2Jthree\n"))


def write(cluster: ServedCluster, task_id: str, *frames: Frame) -> None:
    """Have a task's container write."""
    task = cluster.get(TASK, task_id)
    if not task.status.container.container_id:
        task.status.container.container_id = f"of-{task_id}"
        cluster.put(task)
    on_loop(cluster.nodes.write, task_id, *frames)


def end_tasks(cluster: ServedCluster, name: str) -> None:
    """The containers of a service end."""
    on_loop(cluster.nodes.end, *(task.id for task in cluster.tasks(name)))


def test_lines_of_all_tasks_come_in_order_of_time(swarm: Run) -> None:
    done = swarm("service", "logs", "web")
    assert done.code == 0, done.err
    assert done.out == "web.1@n1 | one\nweb.2@n1 | two\nweb.2@n1 | \x1b[2Jthree\nweb.1@n1 | four\n"


def test_on_a_terminal_each_task_has_a_colour(swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    one, two, *_ = swarm("service", "logs", "web").out.splitlines()
    assert (one, two) == ("\x1b[36mweb.1@n1 | \x1b[0mone", "\x1b[33mweb.2@n1 | \x1b[0mtwo")


def test_what_is_printed_of_each_line(swarm: Run) -> None:
    logs = ("service", "logs", "web", "--filter", "slot=1")
    assert swarm(*logs, "--no-prefix").out == "one\nfour\n"
    assert swarm(*logs, "--no-prefix", "--filter", "stream=stderr").out == "four\n"
    assert swarm(*logs, "--no-prefix", "--tail", "1", "-t").out == "2027-01-15T08:00:00.000000004Z four\n"
    one, four = map(json.loads, swarm(*logs, "--format", "json").out.splitlines())
    assert (one["service"], one["slot"], one["node"], one["stream"], one["text"]) == ("web", 1, "n1", "stdout", "one")
    assert four["stream"] == "stderr"
    assert swarm(*logs, "--format", "{{.Stream}}: {{.Text}}").out == "stdout: one\nstderr: four\n"


def test_a_task_and_a_compose_project_have_logs(
    cluster: ServedCluster, swarm: Run, tmp_path: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(str(tmp_path))
    with open("compose.yaml", "w") as file:
        file.write("name: shop\nservices:\n  front: {image: 'nginx:1'}\n  back: {image: 'nginx:1'}\n")
    assert swarm("up", "-d").code == 0
    for name in ("front", "back"):
        write(cluster, cluster.tasks(f"shop_{name}")[0].id, Frame(5, name.encode() + b"\n"))
    assert sorted(swarm("logs", "--no-prefix").out.split()) == ["back", "front"]
    assert sorted(swarm("stack", "logs", "shop", "--no-prefix").out.split()) == ["back", "front"]
    for name in ("back", "back.1", "shop_back", "shop_back.1"):
        assert swarm("logs", name).out == "shop_back.1@n1 | back\n"
    monkeypatch.chdir("/")
    for words in ("logs shop_back.1", "service logs shop_back.1", "logs -p shop back"):
        assert swarm(*words.split()).out == "shop_back.1@n1 | back\n"
    assert swarm("task", "logs", cluster.tasks("web")[1].id[:12], "--tail", "1", "--no-prefix").out == "\x1b[2Jthree\n"


def test_a_log_that_cannot_be_read_is_named_and_the_others_come(cluster: ServedCluster, swarm: Run) -> None:
    first = cluster.tasks("web")[0]
    cluster.nodes.failures[first.id] = [RefusedError("its log driver, gelf, keeps no lines")]
    done = swarm("service", "logs", "web", "--no-prefix")
    assert done.code == 4
    assert done.out == "two\n\x1b[2Jthree\n"
    assert "Warning: web.1@n1: Its log driver, gelf, keeps no lines.\n" in done.err


@pytest.mark.parametrize(
    "moment", ["2027-01-15T08:00:00.000000004Z", "2027-01-15T17:00:00.000000004+09:00", "1800000000.000000004"]
)
def test_times_keep_their_nanoseconds(swarm: Run, moment: str) -> None:
    assert swarm("service", "logs", "web", "--no-prefix", "--since", moment).out == "four\n"


@pytest.fixture
def client() -> Iterator[Client]:
    with Client.connect(budget_s=30) as connected:
        yield connected


def test_grep_selects_lines_before_the_tail_counts_them(swarm: Run) -> None:
    logs = ("service", "logs", "web", "--no-prefix", "--grep")
    assert swarm(*logs, "o").out == "one\ntwo\nfour\n"
    assert swarm(*logs, "^one|two$", "--tail", "1").out == "one\ntwo\n"
    for pattern in ("(", "a\nb", "\udcff", "x" * 5000, "(?=a)"):
        done = swarm(*logs, pattern)
        assert (done.code, done.out, done.err.count("\n")) == (2, "", 1), done.err


def test_a_search_is_followed_and_resumed(cluster: ServedCluster, client: Client) -> None:
    first = cluster.tasks("web")[0]
    with closing(iter(client.logs(LogSelection(services=["web"]), LogOptions(follow=True, grep="^o")))) as batches:
        texts = (line.text for line in chain.from_iterable(batches))
        assert next(texts) == b"one"
        cluster.nodes.failures[first.id] = [UnavailableError("the node is away")]
        write(cluster, first.id, Frame(5, b"five\n"), Frame(6, b"once\n"))
        assert next(texts) == b"once"


def test_the_log_of_a_node_is_not_searched(client: Client) -> None:
    with pytest.raises(InvalidRequestError, match="Only the logs of tasks"):
        list(client.logs(LogSelection(nodes=["n1"]), LogOptions(grep="o")))


def test_tail_all_is_dockers_word_for_no_limit(swarm: Run) -> None:
    assert len(swarm("service", "logs", "web", "--tail", "all").out.splitlines()) == 4
    assert "write a number, or all" in swarm("service", "logs", "web", "--tail", "-1").err


def test_a_filter_that_matches_no_task_is_not_taken_for_an_empty_log(swarm: Run) -> None:
    done = swarm("service", "logs", "web", "--filter", "node=n11")
    assert (done.out, done.err) == ("", "Warning: No task matches the filter; there are web.1@n1, web.2@n1.\n")
    for impossible in ("node=\udcff", f"slot={2**64}"):
        assert swarm("service", "logs", "web", "--filter", impossible).err == done.err


def test_a_missing_service_is_not_taken_for_the_beginning_of_a_tasks_id(cluster: ServedCluster, swarm: Run) -> None:
    task_id = cluster.running("web")[0].id
    assert "There is no service" in swarm("service", "logs", task_id[:3]).err
    assert swarm("service", "logs", "web.1").out


def test_a_user_who_has_no_compose_file_finds_the_log_of_a_service(
    swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert re.search(r"Containers:\n +logs .*service", swarm("help").out)
    assert "'swarm-cli logs SERVICE'" in swarm("logs").err
    assert swarm("logs", "web").out == swarm("service", "logs", "web").out


def test_200_followers_at_once_get_all_lines_in_order(cluster: ServedCluster) -> None:
    later = [b"%d" % number for number in range(6)]

    def each_gets(*texts: bytes) -> None:
        received = pool.map(lambda lines: tuple(line.text for line in islice(lines, len(texts))), followers)
        assert list(received) == [texts] * 200

    # One connection and few threads: gRPC's threads poll, and 800 of them would leave no time for the manager.
    with Client.connect(budget_s=30) as client, ThreadPoolExecutor(10) as pool, ExitStack() as stack:
        streams = [iter(client.logs(LogSelection(services=["web"]), LogOptions(follow=True))) for _ in range(200)]
        followers = [chain.from_iterable(stack.enter_context(closing(stream))) for stream in streams]
        each_gets(b"one", b"two", b"\x1b[2Jthree", b"four")
        write(cluster, cluster.tasks("web")[0].id, *(Frame(5 + at, text + b"\n") for at, text in enumerate(later)))
        each_gets(*later)


def test_wrong_requests_are_refused(swarm: Run) -> None:
    assert "There is no service 'webs'; did you mean 'web'?" in swarm("service", "logs", "webs").err
    assert swarm("service", "logs", "web", "-f", "--until", "1m").code == 2
    assert swarm("service", "logs", "web", "--filter", "slot=x").code == 2
    assert "did you mean" in swarm("service", "logs", "web", "--folow").err
    assert "such as stream=stderr" in swarm("service", "logs", "web", "--filter", "stderr").err
    for option in ("--details", "--filter=stream=stderr"):
        assert "There is no option" in swarm("node", "logs", "n1", option).err


@pytest.mark.parametrize("command", ["service logs web", "events"])
def test_times_that_cannot_be_are_refused(swarm: Run, command: str) -> None:
    assert "is not a time" in swarm(*command.split(), "--until", "0001-01-01T00:00+05:00").err
    assert "--since is later than --until" in swarm(*command.split(), "--since", "1m", "--until", "2m").err
    assert swarm(*command.split(), "--until", "1m", "--since", "1m").code == 0


def during(monkeypatch: pytest.MonkeyPatch, steps: dict[str, Callable[[], object]]) -> list[str]:
    """Take each step when the command prints its line; the lines."""
    printed: list[str] = []

    def write(_: LogWriter, lines: Sequence[LogLine]) -> None:
        for line in lines:
            printed.append(line.text.decode())
            steps.pop(printed[-1], lambda: None)()

    monkeypatch.setattr(LogWriter, "write", write)
    return printed


@pytest.mark.parametrize("once", ["--mode=replicated-job", "--restart-condition=on-failure"])
def test_a_follower_of_a_job_gets_its_later_lines_and_ends_with_it(
    cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch, once: str
) -> None:
    create = ("service", "create", "-d", "--name", "job", once, "--replicas", "1", "nginx:job")
    assert swarm(*create).code == 0
    (task,) = cluster.tasks("job")
    write(cluster, task.id, Frame(1, b"begin\n"))

    def finish() -> None:
        write(cluster, task.id, Frame(2, b"end\n"))
        on_loop(cluster.nodes.end, task.id)
        ended = cluster.tasks("job")[0]
        ended.status.state = TaskState.TASK_STATE_COMPLETE
        cluster.put(ended)

    printed = during(monkeypatch, {"begin": finish})
    done = swarm("service", "logs", "job", "--follow")
    assert (done.code, printed) == (0, ["begin", "end"]), done.err


def test_a_follower_sees_later_tasks_until_the_service_is_removed(
    cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    def scale() -> None:
        service = cluster.service("web")
        service.spec.replicated.replicas = 3
        cluster.put(service)
        cluster.run(30)
        write(cluster, cluster.tasks("web")[2].id, Frame(9, b"new\n"))

    def remove() -> None:
        end_tasks(cluster, "web")
        service = cluster.service("web")
        service.pending_delete = True
        cluster.put(service)
        cluster.run(60)

    def write_again() -> None:
        write(cluster, cluster.tasks("web")[2].id, Frame(10, b"newer\n"))

    printed = during(monkeypatch, {"four": scale, "new": write_again, "newer": remove})
    done = swarm("service", "logs", "web", "-f", "--tail", "1")
    assert (done.code, printed[2:]) == (0, ["new", "newer"]), (printed, done.err)


def test_a_follower_loses_and_repeats_nothing_when_its_manager_or_a_node_fails(
    cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = cluster.tasks("web")

    def lose_manager() -> None:
        cluster.breaks_open.append(StatusError(grpc.StatusCode.UNAVAILABLE, "gone"))
        write(cluster, first.id, Frame(5, b"five\n"))

    def lose_node() -> None:
        cluster.nodes.failures[first.id] = [UnavailableError("lost")]
        write(cluster, first.id, Frame(6, b"six\n"))

    def finish() -> None:
        write(cluster, second.id, Frame(7, b"seven\n"))
        end_tasks(cluster, "web")

    printed = during(monkeypatch, {"four": lose_manager, "five": lose_node, "six": finish})
    done = swarm("task", "logs", first.id, second.id, "-f")
    assert done.code == 0, done.err
    assert printed == ["one", "two", "\x1b[2Jthree", "four", "five", "six", "seven"]
    assert not cluster.breaks_open
    assert "Warning: web.1@n1: Lost." in done.err


def test_lines_are_chosen_by_time(swarm: Run) -> None:
    """Of the 15th of January 2027, 08:00 UTC."""
    logs = ("service", "logs", "web", "--no-prefix")
    assert len(swarm(*logs, "--since", "2027-01-15T08:00").out.splitlines()) == 4
    assert len(swarm(*logs, "--since", "1800000000").out.splitlines()) == 4
    assert swarm(*logs, "--since", "1800000001").out == ""


def test_a_past_task_without_a_container_is_not_a_missing_log(cluster, swarm):
    """Its container never ran, or went with a volume that moved."""
    past, present = cluster.tasks("web")
    assert swarm("task", "restart", past.id).code == 0
    gone = NotFoundError("Its container was removed, and its log with it.")
    write(cluster, past.id)
    cluster.nodes.failures[past.id] = [gone, gone]
    done = swarm("service", "logs", "web")
    assert (done.code, done.err, "two" in done.out) == (0, "", True)
    assert "was removed" in swarm("task", "logs", past.id).err
    cluster.nodes.failures[present.id] = [gone]
    assert swarm("service", "logs", "web").code == 4


def test_a_past_task_of_a_removed_node_is_not_a_missing_log(cluster, swarm):
    cluster.add_node("n2")
    swarm("service", "scale", "web=3")
    past = next(task for task in cluster.tasks("web") if task.node_id == "n2")
    swarm("node", "drain", "n2")
    write(cluster, past.id)
    cluster.nodes.failures[past.id] = [UnavailableError("Node n2 is not connected.")]
    cluster.lose_node("n2")
    assert swarm("node", "rm", "--force", "n2").code == 0
    assert swarm("service", "logs", "web").code == 0
