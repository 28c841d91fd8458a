"""How a run ends: exit codes, one sentence, never a traceback."""

import io
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import click
import grpc
import pytest
from swarm_cli import main, session
from swarm_manager.rpc.status import StatusError

from tests.unit.cli.conftest import Run
from tests.unit.client_clock import ClientClock
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.rest

NO_QUORUM = StatusError(grpc.StatusCode.UNAVAILABLE, "There is no quorum: 2 of 3 managers are gone.")


def test_done_is_0(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("node", "ls").code == 0


@pytest.mark.long
@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("servcie ls", "There is no command 'swarm-cli servcie'; did you mean 'service'?"),
        ("service inpsect web", "There is no command 'swarm-cli service inpsect'; did you mean 'inspect'?"),
        ("service sp web", "There is no command 'swarm-cli service sp'; did you mean 'ps'?"),
        ("network list", "There is no command 'swarm-cli network list'; did you mean 'ls'?"),
        ("plan web", "There is no command 'swarm-cli plan'; did you mean 'stack plan'?"),
        ("stack kill web", "There is no command 'swarm-cli stack kill'."),
        ("service zebra", "There is no command 'swarm-cli service zebra'."),
        ("service ls --quite", "There is no option --quite; did you mean '--quiet'?"),
        ("service inspect shop_wroker", "There is no service 'shop_wroker'; did you mean 'shop_worker'?"),
        ("service scale shop_wroker=5", "There is no service 'shop_wroker'; did you mean 'shop_worker'?"),
        ("stack ps shpo", "There is no stack 'shpo'; did you mean 'shop'?"),
        ("stack services shpo", "There is no stack 'shpo'; did you mean 'shop'?"),
        ("service create -d --secret pasword busybox", "which does not exist; did you mean 'password'?"),
        ("service create -d --network bakend busybox", "which does not exist; did you mean 'backend'?"),
    ],
)
def test_a_typing_error_gets_a_suggestion(
    cluster: ServedCluster, swarm: Run, tmp_path: Path, line: str, hint: str
) -> None:
    (tmp_path / "compose.yaml").write_text("{services: {worker: {image: busybox}}}")
    swarm("stack", "deploy", "-d", "-c", str(tmp_path / "compose.yaml"), "shop")
    swarm("secret", "create", "password", str(tmp_path / "compose.yaml"))
    swarm("network", "create", "backend")
    done = swarm(*line.split())
    assert done.code in (1, 2)
    assert hint in done.err


def test_a_refused_request_is_1(cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("service", "inspect", "nope")
    assert (done.code, done.err) == (1, "Error: There is no service 'nope'.\n")


@pytest.mark.parametrize(
    "arguments",
    [
        ["nodx"],
        ["service", "logs"],
        ["node", "ls", "--narrow"],
        ["service", "create"],
        ["node", "update", "n1"],
        ["join", "h"],
    ],
)
def test_usage_is_2_and_says_where_help_is(arguments: list[str], swarm: Run) -> None:
    done = swarm(*arguments)
    assert (done.code, done.out) == (2, "")
    assert done.err.startswith("Error: ")
    assert "--help'." in done.err
    assert "?." not in done.err
    assert done.err.count("\n") == 1


def test_a_group_without_a_command_prints_its_help(swarm: Run) -> None:
    done = swarm("node")
    assert (done.code, done.err.splitlines()[0]) == (2, "Usage: swarm-cli node [OPTIONS] COMMAND [ARGS]...")


@pytest.mark.long
def test_no_manager_is_3(tmp_path: Path, swarm: Run, cluster: ServedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster.fails_next = [NO_QUORUM] * 10_000
    clock = ClientClock()
    monkeypatch.setattr("swarm_api.client.channel.time", clock)
    done = swarm("service", "ls")
    assert 0 < clock.slept_s < 5
    assert done.code == 3
    assert "There is no quorum: 2 of 3 managers are gone" in done.err
    assert done.err.count("\n") == 1


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(("start_s", "budget_s"), [(0, 4), (1.6, 3), (15, 15), (600, 30)])
def test_a_machine_that_was_slow_to_start_gets_as_long_to_connect(
    monkeypatch: pytest.MonkeyPatch, start_s: float, budget_s: float
) -> None:
    monkeypatch.setattr(session, "time", SimpleNamespace(monotonic=lambda: start_s))
    monkeypatch.setattr(session, "_STARTED_S", 0)
    assert session.Session().client.connection.first_budget_s == pytest.approx(budget_s)


def test_not_converged_is_4(cluster: ServedCluster, swarm: Run) -> None:
    done = swarm("service", "create", "--name", "web", "--reserve-memory", "64g", "--timeout", "0.1", "nginx:1")
    assert done.code == 4
    assert "web: 0 of 1 running: task 1 is pending: No suitable node: 1 node lacks memory" in done.err


def test_a_machine_that_knows_no_cluster_learns_what_to_do(swarm: Run) -> None:
    done = swarm("node", "ls")
    assert done.code == 1
    assert "swarm-cli init" in done.err


def test_an_unexpected_error_is_one_sentence_and_with_debug_a_traceback(
    swarm: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(_: session.Session) -> None:
        raise RuntimeError("broken\nin two lines")

    monkeypatch.setattr(session.Session, "client", property(broken))
    done = swarm("node", "ls")
    assert (done.code, done.err.count("\n")) == (1, 1)
    assert "Unexpected RuntimeError: broken in two lines" in done.err
    monkeypatch.setenv("SWARM_DEBUG", "1")
    assert "Traceback" in swarm("node", "ls").err


def test_an_error_of_the_system_names_the_command_and_the_file(swarm, monkeypatch):
    def broken(_):
        raise PermissionError(13, "Permission denied", "/some/file")

    monkeypatch.setattr(session.Session, "client", property(broken))
    assert "'swarm-cli node ls' failed (/some/file: Permission denied)" in swarm("node", "ls").err


def test_ctrl_c_is_130_and_quiet(swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupted(_: session.Session) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(session.Session, "client", property(interrupted))
    done = swarm("node", "ls")
    assert (done.code, done.err.strip()) == (130, "")


def test_a_reader_that_goes_away_is_not_an_error() -> None:
    command = [sys.executable, "-c", "from swarm_cli.main import main; main()", "completion", "bash"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        process.stdout.close()
        assert process.stderr.read() == b""


def test_output_to_a_full_disk_is_not_called_a_bug(cluster: ServedCluster) -> None:
    command = [sys.executable, "-c", "from swarm_cli.main import main; main()", "node", "ls"]
    with Path("/dev/full").open("w") as full:
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert (done.returncode, done.stderr) == (1, "Error: A file cannot be written: No space left on device.\n")


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("exec web -it sh", "Options come before the task: put -it in front of web."),
        ("exec web --", "Missing argument"),
        ("exec -w srv web ls", "'srv' is not an absolute path"),
        ("exec -e =1 web ls", "'=1' has no name"),
        ("run --entrypoint ' web", "No closing quotation"),
        ("cp web: .", "A path is missing after 'web:'"),
        ("cp . web:", "A path is missing after 'web:'"),
        ("cp web:/etc/hosts no/such/file", "There is no folder no/such"),
    ],
)
def test_a_wrong_way_into_a_container_is_a_usage_error(line: str, sentence: str, swarm: Run) -> None:
    done = swarm(*line.split())
    assert (done.code, sentence in done.err) == (2, True), done.err


def test_help_imports_neither_grpc_nor_the_commands() -> None:
    """What keeps `swarm-cli --help` quick; timings themselves are the benchmark's."""
    code = (
        "import sys\nfrom swarm_cli import main\nmain.run(['--help'])\n"
        "heavy = {'grpc', 'google.protobuf', 'rich', 'yaml', 'jsonschema', 'cryptography'}\n"
        "heavy.add('swarm_cli.commands.service')\n"
        "print(sorted(heavy & set(sys.modules)), file=sys.stderr)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stderr.strip() == "[]"
    assert "compose project in this folder" in done.stdout


def every_command(command: click.Command, path: str) -> Iterator[tuple[str, click.Command]]:
    """The command and all below it, each with its words."""
    yield path, command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            below = command.get_command(context, name)
            assert below is not None
            yield from every_command(below, f"{path} {name}")


COMMANDS = dict(every_command(main.cli, "swarm-cli"))


@pytest.mark.parametrize("path", COMMANDS)
def test_every_command_and_every_option_is_described_by_a_sentence(path: str, swarm: Run) -> None:
    described = {path: COMMANDS[path].help or ""}
    described |= {param.opts[0]: param.help or "" for param in COMMANDS[path].params if isinstance(param, click.Option)}
    for name, text in described.items():
        assert re.match(r"[A-Z].*?[.:](\s|$)", text, re.DOTALL), name
    done = swarm(*path.split()[1:], "--help")
    assert (done.code, done.out.startswith(f"Usage: {path} ")) == (0, True)


def test_no_summary_of_a_command_is_cut_off_in_80_columns() -> None:
    pages = (command.get_help(click.Context(command, terminal_width=78)) for command in COMMANDS.values())
    lines = (line for page in pages for line in page.partition("\nCommands:\n")[2].splitlines())
    assert [line for line in lines if line.endswith("...")] == []


def test_standard_input_is_a_compose_file(cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    stdin = io.TextIOWrapper(io.BytesIO(b"services: {web: {image: nginx}}"))
    monkeypatch.setattr(sys, "stdin", stdin)
    assert swarm("stack", "deploy", "-c", "-", "demo").code == 0
    assert cluster.service("demo_web").spec.task.container.image == "nginx"


@pytest.fixture
def interruptible() -> Iterator[None]:
    """Interrupts count, also where a shell started the tests in the background, which ignores them."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.usefixtures("interruptible")
def test_ctrl_c_while_waiting_says_that_the_work_goes_on(cluster: ServedCluster, swarm: Run) -> None:
    cluster.freeze_node("n1")
    cluster.when_watched.append(lambda: os.kill(os.getpid(), signal.SIGINT))
    done = swarm("service", "create", "--name", "web", "nginx")
    assert (done.code, cluster.service("web").spec.annotations.name) == (130, "web")
    assert "Interrupted; what was started continues in the background." in done.err


@pytest.mark.parametrize("command", main.ELSEWHERE.values())
def test_commands_of_other_tools_lead_to_ours(command: str, swarm: Run) -> None:
    assert swarm(*command.split(), "--help").code == 0


@pytest.mark.parametrize("stream", ["stdout", "stderr"])
def test_a_signal_costs_no_output_when_python_is_unbuffered(stream: str) -> None:
    size = 4 * 2**20  # far more than a pipe holds, so the signal comes in the middle of the write
    script = (
        "import signal, sys; from swarm_cli import main; signal.signal(signal.SIGWINCH, lambda *_: None);"
        f"main.run = lambda _: 0 * sys.{stream}.buffer.write(bytes({size})); main.main()"
    )
    with subprocess.Popen(
        [sys.executable, "-u", "-c", script], stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as cli:
        assert cli.stdout is not None
        first = cli.stdout.read(1)
        cli.send_signal(signal.SIGWINCH)
        assert len(first + cli.stdout.read()) == size
