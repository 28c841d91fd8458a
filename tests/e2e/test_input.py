"""Standard input on its way to `exec` and `run`, however a shell provides it."""

import hashlib

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm
from tests.e2e.terminal import on_terminal

both = pytest.mark.parametrize("command", ["swarm-cli exec db", "swarm-cli run db"])


@pytest.fixture(scope="module")
def host(testbed: Testbed) -> Host:
    swarm = Swarm(testbed.renew(1, TEST_IMAGES))
    swarm.form()
    swarm.cli("service", "create", "--name", "db", "busybox:local", "sleep", "10000")
    return swarm.hosts[0]


def shell(host: Host, script: str) -> tuple[int, str, str]:
    done = host.run(["bash", "-c", script], check=False, timeout_s=60)
    errors = "".join(line for line in done.stderr.splitlines(keepends=True) if not line.startswith("Waiting: "))
    return done.returncode, done.stdout, errors


def numbers(count: int) -> str:
    """Return what `seq COUNT | sha256sum` prints."""
    return hashlib.sha256(b"".join(b"%d\n" % (number + 1) for number in range(count))).hexdigest() + "  -\n"


@both
def test_a_large_file_arrives_whole(host: Host, command: str) -> None:
    script = f"set -o pipefail; seq 2000000 >/run/dump; {command} cat </run/dump | sha256sum"
    assert shell(host, script) == (0, numbers(2_000_000), "")


@both
def test_input_that_is_not_read_costs_neither_output_nor_exit_code(host: Host, command: str) -> None:
    script = f"yes | {command} sh -c 'seq 300000; exit 7' | sha256sum; exit ${{PIPESTATUS[1]}}"
    assert shell(host, script) == (7, numbers(300_000), "")


@both
def test_input_that_stays_open_does_not_hold_up_the_end(host: Host, command: str) -> None:
    assert shell(host, f"mkfifo /run/$$; {command} echo done <>/run/$$") == (0, "done\n", "")


@both
def test_closed_input_is_empty(host: Host, command: str) -> None:
    assert shell(host, f"{command} wc -c <&-") == (0, "0\n", "")


def test_input_can_be_left_to_the_next_program(host: Host) -> None:
    assert shell(host, "echo kept | { swarm-cli exec --no-stdin db wc -c; cat; }") == (0, "0\nkept\n", "")


def test_a_shell_needs_no_flags(host: Host) -> None:
    with on_terminal(host, "swarm-cli", "exec", "db", "sh") as terminal:
        terminal.expect("# ")
        terminal.type("stty size; exit 5\r")
        terminal.expect("24 80")
        assert terminal.process.wait(60) == 5


@both
def test_a_background_job_leaves_the_terminal_alone(host: Host, command: str) -> None:
    with on_terminal(host, "bash", "-mc", f"{command} cat & wait $!; echo ended $?.") as terminal:
        assert terminal.expect(r"ended \d+\.").endswith(b"ended 0.")


def test_input_that_a_terminal_cannot_take_is_not_dropped_in_silence(host: Host) -> None:
    with on_terminal(host, "sh", "-c", "echo in | swarm-cli exec -t db tty") as terminal:
        terminal.expect("(?s)leave out -t.*/dev/pts")
