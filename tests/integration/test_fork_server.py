"""A forked program behaves as one that was started."""

import signal
import subprocess
import sys
import time

import pytest

from testbed import fork_server

CLI = ("swarm_cli.main",)
FOR_A_MINUTE = ("-n", "1", "-r", "1", "import time; time.sleep(60)")  # for the standard library's `timeit`


@pytest.mark.parametrize("words", [["--version"], ["service", "--no-such-flag"]])
def test_output_and_exit_code_are_those_of_a_real_start(words: list[str]) -> None:
    script = f"import sys; from {CLI[0]} import main; sys.exit(main())"
    real = subprocess.run([sys.executable, "-c", script, *words], capture_output=True, text=True, check=False)
    forked = fork_server.run(CLI, words, timeout_s=60)
    assert real.stdout or real.stderr
    assert (forked.returncode, forked.stdout, forked.stderr) == (real.returncode, real.stdout, real.stderr)


def test_each_start_has_the_environment_of_its_moment(monkeypatch: pytest.MonkeyPatch) -> None:
    def seen() -> str:
        words = ["-n", "1", "-r", "1", "import os; print(os.environ.get('COLOUR'))"]
        return fork_server.run(("timeit",), words, timeout_s=60).stdout.splitlines()[0]

    for colour in ("red", "green"):
        monkeypatch.setenv("COLOUR", colour)
        assert seen() == colour
    monkeypatch.delenv("COLOUR")
    assert seen() == "None"


def test_a_child_runs_until_it_is_killed() -> None:
    with open("/dev/null", "r+b") as nothing:
        child = fork_server.Child(("timeit",), FOR_A_MINUTE, [nothing] * 3)
    assert child.poll() is None
    child.kill()
    assert child.wait(60) == -signal.SIGKILL


def test_the_age_of_the_server_is_not_a_slow_start() -> None:
    """After a slow start, swarm-cli waits longer for its first answer. Tests must not get more time than users."""
    modules = ("timeit", "swarm_cli.session")
    setup = "import os, sys; from swarm_cli import main, session; sys.argv[1:] = []"
    report = "os._exit = lambda _: print(session._STARTED_S)"
    words = ["-n", "1", "-r", "1", setup, report, "main.main()"]
    fork_server.run(modules, words, timeout_s=60)
    before_s = time.monotonic()
    assert float(fork_server.run(modules, words, timeout_s=60).stdout.splitlines()[0]) >= before_s
