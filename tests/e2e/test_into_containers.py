"""Into containers on other nodes, as people do it: commands, copies, ports, and what happens when something breaks."""

import hashlib
import re
from contextlib import ExitStack
from itertools import product
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.swarm import Swarm
from tests.e2e.terminal import on_terminal
from tests.stream_faults import faults, streams
from tests.stream_faults.command import Command

pytestmark = pytest.mark.soak

IMAGE = "busybox:local"
ENDS_WITHIN_S = 60  # a few seconds, on a machine that is busy


@pytest.fixture(scope="module")
def web(swarm: Swarm) -> Swarm:
    """The service `web` on n5, which serves its folder on localhost."""
    swarm.cli(
        *("service", "create", "--name", "web", "--constraint", "node.hostname == n5", "--stop-grace-period", "1s"),
        *(IMAGE, "sh", "-c", "mkdir -p /www; echo hello > /www/index.html; httpd -f -p 127.0.0.1:8080 -h /www"),
    )
    return swarm


def test_a_command_has_its_streams_and_its_exit_code(web: Swarm) -> None:
    done = web.hosts[1].run(
        ["swarm-cli", "exec", "-i", "web", "sh", "-c", "cat; echo e >&2; exit 7"], check=False, stdin="in"
    )
    assert (done.returncode, done.stdout, done.stderr) == (7, "in", "e\n")
    assert "it was killed" in web.cli("exec", "web", "sh", "-c", "kill -9 $$", check=False).stderr
    missing = web.cli("exec", "web.1", "bash", check=False)
    assert (missing.returncode, missing.stderr) == (127, "Error: The container has no program 'bash'.\n")


def test_a_command_may_print_what_docker_prints_when_it_refuses_one(web: Swarm) -> None:
    assert web.cli("exec", "web", "--", "echo", "unable to find user eve").stdout == "unable to find user eve\n"
    for command in ("exec", "run"):
        refused = web.cli(command, "-u", "eve", "web", "true", check=False)
        assert (refused.returncode != 0, refused.stdout) == (True, "")
        assert "unable to find user eve" in refused.stderr.lower()  # newer engines refuse the request itself


def test_a_tree_comes_back_from_a_container_as_it_went_there(web: Swarm, tmp_path: Path) -> None:
    (tmp_path / "site" / "deep").mkdir(parents=True)
    (tmp_path / "site" / "large").write_bytes(hashlib.sha256(b"x").digest() * 200_000)
    (tmp_path / "site" / "deep" / "link").symlink_to("/etc/passwd")
    web.cli("cp", str(tmp_path / "site"), "web:/srv")
    web.cli("cp", "web:/srv", str(tmp_path / "back"))
    assert (tmp_path / "back" / "large").read_bytes() == (tmp_path / "site" / "large").read_bytes()
    assert (tmp_path / "back" / "deep" / "link").readlink() == Path("/etc/passwd")


def test_many_connections_reach_a_port_that_is_not_published(web: Swarm) -> None:
    host = web.hosts[1]
    with Command(host, "swarm-cli", "port-forward", "web", "0:8080") as forwarding:
        forwarding.wait_for_output()
        port = re.search(r"127\.0\.0\.1:(\d+)", forwarding.first_output.decode())
        assert port is not None
        fetch = f"for i in $(seq 20); do curl -s http://127.0.0.1:{port[1]}/ & done; wait"
        assert host.run(["sh", "-c", fetch]).stdout == "hello\n" * 20
    with Command(host, "swarm-cli", "port-forward", "web", "18081:8081") as forwarding:
        forwarding.wait_for_output()
        assert host.run(["curl", "-s", "http://127.0.0.1:18081/"], check=False).returncode
        web.wait(lambda: "nothing listens there" in forwarding.errors, "the reason", ENDS_WITHIN_S)


def services(swarm: Swarm) -> str:
    return swarm.cli("service", "ls", "--format", "jsonpath={.services[*].spec.annotations.name}").stdout


def has_ended(swarm: Swarm, word: str) -> bool:
    """Whether no command with this word runs on n5, and no task of `run` is left."""
    found = swarm.hosts[4].run(["pgrep", "-f", f"^sh -c .*{word}"], check=False).stdout
    return not found and "web_run_" not in services(swarm)


def test_commands_outlive_their_clients_unless_they_read_their_input(swarm: Swarm) -> None:
    place = ("--constraint", "node.hostname == n5", "--mount", "type=volume,source=notes,target=/notes", "--init")
    swarm.cli("service", "create", "--name", "lasting_web", *place, IMAGE, "sleep", "1000")
    # It writes more than all buffers hold.
    chatty = "until [ -e /notes/go ]; do sleep 0.2; done; head -c 20000000 /dev/zero"
    cases = {
        "none": ("exec </dev/null;", chatty),
        "silent": ("", chatty),
        "whole": ("echo all |", f"cat >/dev/null; {chatty}"),
        "awaited": ("", "cat"),
        "cut": ("(echo half; cat) |", "cat"),
    }
    with ExitStack() as clients:
        started = []
        for how, (name, (feed, work)) in product(("exec", "run"), cases.items()):
            line = f"{feed} swarm-cli {how} -T lasting_web sh -c 'echo on; {work} && : > /notes/{how}-{name}'"
            started.append(clients.enter_context(Command(swarm.hosts[0], "sh", "-c", line)))
        for command in started:
            command.wait_for_output()
        swarm.hosts[0].kill("swarm-cli")  # before the programs that feed them
    swarm.cli("exec", "lasting_web", "touch", "/notes/go")
    swarm.wait(lambda: has_ended(swarm, "/notes/"), "the end of all commands", ENDS_WITHIN_S)
    expected = {f"{how}-{name}" for how in ("exec", "run") for name in ("none", "silent", "whole")}
    assert set(swarm.cli("exec", "lasting_web", "ls", "/notes").stdout.split()) == {"go", *expected}
    swarm.cli("service", "rm", "lasting_web")


@pytest.mark.parametrize("how", ["exec", "run"])
def test_ctrl_c_is_passed_on_without_a_terminal(web: Swarm, how: str) -> None:
    script = "trap 'echo rolled back; exit 9' INT; echo on; while :; do sleep 0.2; done"
    with on_terminal(web.hosts[0], "swarm-cli", how, "-T", "--no-stdin", "web", "sh", "-c", script) as terminal:
        terminal.expect("on")
        terminal.type("\x03")
        terminal.expect("rolled back")
        assert terminal.process.wait(ENDS_WITHIN_S) == 9


def test_revoking_a_user_ends_its_commands_also_after_a_restart_of_their_worker(web: Swarm) -> None:
    web.cli("user", "create", "carol", "--role", "operator")
    token = web.cli("token", "create", "--user", "carol").stdout.strip()
    script = "trap exit HUP TERM; echo on; while : carol; do sleep 0.2; done"

    def leave_commands() -> None:
        for how in ("exec", "run"):
            words = ("env", f"SWARM_TOKEN={token}", "swarm-cli", how, "web", "sh", "-c", script)
            with Command(web.hosts[3], *words) as command:
                command.wait_for_output()

    node = web.hosts[4]
    leave_commands()
    marks = ["grep", "-rl", "carol", "/run/raftswarm/commands"]
    web.wait(lambda: len(node.run(marks, check=False).stdout.split()) == 2, "the worker's notes", ENDS_WITHIN_S)
    node.kill("swarm-worker")
    web.start_daemon(node)
    web.wait(lambda: web.cli("exec", "web", "true").returncode == 0, "the new worker", ENDS_WITHIN_S)
    leave_commands()
    assert len(node.run(["pgrep", "-f", "^sh -c .*carol"]).stdout.split()) >= 4
    web.cli("user", "update", "carol", "--disable")
    web.wait(lambda: has_ended(web, "carol"), "the end of her commands", ENDS_WITHIN_S)


def test_detached_commands_run_on(web: Swarm) -> None:
    task = web.cli("run", "-d", "web", "sleep", "1000").stdout.strip()
    assert web.cli("exec", "-d", task, "sleep", "2000").stdout == ""
    for command in ("exec", "run"):
        missing = web.cli(command, "-d", "web", "bash", check=False)
        assert missing.returncode in (126, 127)
        assert "bash" in missing.stderr
    assert web.hosts[0].run(["swarm-cli", "exec", "-T", task, "cat"], stdin="in").stdout == "in"
    assert sorted(re.findall(r"sleep \d+", web.cli("top", task).stdout)) == ["sleep 1000", "sleep 2000"]
    web.cli("task", "kill", task)
    web.wait(lambda: "web_run_" not in services(web), "the task is gone", ENDS_WITHIN_S)
    gone = web.cli("exec", task, "true", check=False)
    assert (gone.returncode, gone.stderr.count("\n")) == (1, 1)


def test_a_command_has_its_user_folder_and_variables(web: Swarm) -> None:
    done = web.cli("exec", "-u", "7", "-w", "/www", "-e", "A=b", "web", "sh", "-c", "echo $(id -u) $PWD $A")
    assert done.stdout == "7 /www b\n"


def test_a_terminal_passes_its_size_and_its_keys(web: Swarm) -> None:
    with on_terminal(web.hosts[0], "swarm-cli", "exec", "-it", "web", "sh") as terminal:
        terminal.expect("# ")
        terminal.type("sh -c 'while :; do stty size; sleep 0.2; done'\r")
        terminal.expect("24 80")
        terminal.resize(30, 100)
        terminal.expect("30 100")
        terminal.type("\x03")
        terminal.expect("# ")
        terminal.type("sh -c 'echo $((6 * 7)); read line'\r")
        terminal.expect("42")
        terminal.type("\x1a")
        terminal.expect("Stopped")
        terminal.type("\x10\x11")
        terminal.expect("Detached")
        assert terminal.process.wait(ENDS_WITHIN_S) == 0
    assert "read line" in web.cli("top", "web").stdout


def test_top_opens_a_shell_and_comes_back(web: Swarm) -> None:
    with on_terminal(web.hosts[0], "swarm-cli", "top") as terminal:
        terminal.expect("Ready")
        terminal.type("2")
        terminal.expect("web")
        terminal.type("s")
        terminal.expect(r"(?s)\$ swarm-cli exec -it \w+ sh.*# ")
        terminal.type("cat /www/index.html; exit\r")
        terminal.expect("hello")
        terminal.expect("web")
        terminal.type("q")
        terminal.expect(r"\x1b\[\?1049l")  # leaves the full screen
        assert terminal.process.wait(ENDS_WITHIN_S) == 0


def test_a_task_that_waits_cannot_be_entered(swarm: Swarm) -> None:
    swarm.cli("service", "create", "-d", "--name", "waits", "--constraint", "node.labels.no == such", IMAGE)
    done = swarm.cli("exec", "waits", "true", check=False)
    swarm.cli("service", "rm", "waits")
    assert (done.returncode, done.stderr.count("\n")) == (1, 1)
    assert "waits" in done.stderr


def test_a_copy_to_a_full_disk_says_so(swarm: Swarm) -> None:
    small = "type=volume,target=/small,volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-opt=o=size=1m"
    swarm.cli("service", "create", "--name", "full", "--init", "--mount", small, IMAGE, "sleep", "1000")
    here = swarm.hosts[0]
    here.run(["sh", "-c", "truncate -s 30M /run/large; mkdir /run/small; mount -t tmpfs -o size=4k none /run/small"])
    assert "disk of the task's node is full" in swarm.cli("cp", "/run/large", "full:/small", check=False).stderr
    assert "No space left" in swarm.cli("cp", "full:/small/large", "/run/small", check=False).stderr
    swarm.cli("service", "rm", "full")


def test_files_are_copied_from_a_task_that_has_ended_without_its_secrets(swarm: Swarm, tmp_path: Path) -> None:
    swarm.hosts[0].run(["swarm-cli", "secret", "create", "key", "-"], stdin="hush")
    swarm.cli("network", "create", "reports")
    job = ("--name", "report", "--mode", "replicated-job", "--secret", "key", "--network", "reports")
    swarm.cli("service", "create", *job, IMAGE, "sh", "-c", "wc -c < /run/secrets/key > /result")
    for path in ("/result", "/run/secrets/key"):
        swarm.cli("cp", f"report.1:{path}", tmp_path)
    assert [(tmp_path / name).read_text() for name in ("result", "key")] == ["4\n", ""]
    assert swarm.cli("cp", tmp_path / "result", "report.1:/", check=False).returncode, "nothing would read it there"


def test_attach_passes_on_input_and_returns_the_exit_code(swarm: Swarm) -> None:
    # It answers when the input has ended.
    answer = 'while read line; do sleep 0.5; echo "got $line"; [ $line = last ] && exit 3; done'
    create = ("service", "create", "--name", "reader", "--interactive", "--restart-condition", "none")
    swarm.cli(*create, IMAGE, "sh", "-c", answer)
    with on_terminal(swarm.hosts[1], "swarm-cli", "attach", "reader") as terminal:
        terminal.type("first\r")
        terminal.expect("got first")
        terminal.type("\x03")
        assert terminal.process.wait(ENDS_WITHIN_S) == 130
    done = swarm.hosts[1].run(["swarm-cli", "attach", "reader"], stdin="piped\nlast\n", check=False)
    assert (done.returncode, done.stdout) == (3, "got piped\ngot last\n"), done.stderr


@pytest.fixture(scope="module")
def prepared(swarm: Swarm) -> Swarm:
    streams.prepare(swarm)
    return swarm


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "fault",
    [
        faults.worker_killed,
        faults.manager_killed,
        faults.engine_restarted,
        faults.leader_killed,
        faults.node_cut_off,
    ],
)
def test_each_stream_ends_with_a_sentence_or_goes_on(prepared: Swarm, testbed: Testbed, fault: faults.Fault) -> None:
    with streams.under_way(prepared) as opened:
        fault(opened, testbed)


def test_a_command_whose_client_is_gone_leaves_process_one_no_more_than_with_a_plain_engine(web: Swarm) -> None:
    """Process 1 is `sleep`, which never reaps: the container would list each orphan for good."""
    web.cli(
        "service",
        "create",
        "--name",
        "alone",
        "--constraint",
        "node.hostname == n5",
        "--stop-signal",
        "KILL",
        IMAGE,
        "sleep",
        "999",
    )
    node = web.hosts[4]
    container = node.run(["docker", "ps", "-qf", "name=alone"]).stdout.strip()

    def programs() -> list[str]:
        listed = node.run(["docker", "exec", container, "ps", "-o", "comm"]).stdout.split()
        return sorted(listed)

    script = "(head -n 1; sleep {}) | cat && touch /next"
    with Command(node, "docker", "exec", "-i", container, "sh", "-c", script.format(1)) as plain:
        plain.type(b"on\n")
        plain.wait_for_output()
    web.wait(lambda: "sh" not in programs(), "the plain engine's command ends", ENDS_WITHIN_S)
    expected = programs()
    node.run(["docker", "exec", container, "rm", "-f", "/next"])
    with Command(web.hosts[0], "swarm-cli", "exec", "alone", "sh", "-c", script.format(1000)) as ours:
        ours.type(b"a part of its input, so that it ends with its client\n")
        ours.wait_for_output()
    web.wait(lambda: programs() == expected, "the command is gone without a trace", ENDS_WITHIN_S)
    assert "next" not in node.run(["docker", "exec", container, "ls", "/"]).stdout
    web.cli("service", "rm", "alone")
