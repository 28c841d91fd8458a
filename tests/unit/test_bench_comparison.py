"""The comparison that `scripts/bench --against` prints, and what it refuses."""

import os
import shutil
import signal
import subprocess
import sys

import pytest

from bench import scheduler
from bench.comparison import compare, table
from bench.figures import Figure
from testbed.layout import CHECKOUT
from tests.programs import needs


def turns(unit, *samples_of_turns):
    return [{"figures": [Figure("create", unit, samples, [2.0], "Swarm").as_dict()]} for samples in samples_of_turns]


@pytest.mark.parametrize(
    ("unit", "checkout", "commit", "verdict"),
    [
        ("s", ([3], [5]), ([2], [2]), "WORSE"),
        ("MiB", ([1], [1]), ([2], [2]), "better"),
        ("/s", ([3], [5]), ([2], [2]), "better"),
        ("/s", ([1], [1]), ([2], [2]), "WORSE"),
        ("s", ([1], [9]), ([2], [2]), ""),
        ("s", ([2.1], [2.1]), ([2], [2]), ""),
        ("s", ([9],), ([2],), ""),
        ("", ([3], [5]), ([2], [2]), ""),
    ],
)
def test_only_a_clear_difference_in_every_turn_gets_a_verdict(unit, checkout, commit, verdict):
    (row,) = compare(turns(unit, *checkout), turns(unit, *commit))
    assert row.verdict == verdict


def test_a_row_shows_medians_the_largest_sample_and_the_ratios():
    rows = compare(turns("s", [1, 3, 9], [5]), turns("s", [2], [2]))
    line = table(rows, "abc").splitlines()[1]
    assert " ".join(line.split()) == "create s 4 (9) 2 (2) 2.00 WORSE 2; 1 of Swarm"


@pytest.mark.parametrize("checkout", [[], turns("s", [1], [1, None])])
def test_a_missing_sample_gives_no_ratio(checkout):
    (row,) = compare(checkout, turns("s", [2]))
    assert row.ratio is None
    assert "no result" in table([row], "abc")


@needs("git")
@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        (["--against", "no-such-commit"], "'no-such-commit' is no commit of this clone"),
        (["--against", "HEAD", "--turns", "0"], "--turns must be at least 1"),
        (["create", "--turns", "3"], "--turns needs --against"),
        (["--against", "HEAD", "--rounds", "3"], "name the benchmark that --rounds is meant for"),
        (["--against", "HEAD", "--output", f"{os.devnull}/lines"], "cannot be written"),
    ],
)
def test_bad_arguments_are_refused_before_anything_is_built(words, sentence):
    done = subprocess.run([CHECKOUT / "scripts/bench", *words], capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert sentence in done.stderr


SLOW_TO_END = """
import pathlib, time

def main(argv):
    try:
        print("begun", flush=True)
        for _ in range(600):  # a signal just before a sleep takes effect only after it
            time.sleep(0.1)
    finally:
        time.sleep(0.4)  # longer than Popen waits after Ctrl-C
        pathlib.Path("cleaned").touch()

main([])
"""


def test_an_interrupted_run_cleans_up_before_it_says_so(tmp_path):
    shutil.copytree(CHECKOUT / "bench", tmp_path / "bench", ignore=shutil.ignore_patterns("[a-z]*", "__pycache__"))
    (tmp_path / "bench/slow.py").write_text(SLOW_TO_END)
    (tmp_path / "scripts").mkdir()
    script = shutil.copy(CHECKOUT / "scripts/bench", tmp_path / "scripts")
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    argv = ["env", "--default-signal=INT", sys.executable, script, "slow"]
    with subprocess.Popen(argv, text=True, start_new_session=True, **pipes) as child:
        assert child.stdout.readline() == "begun\n"
        os.killpg(child.pid, signal.SIGINT)
        assert child.wait(30) == 130
        assert (tmp_path / "cleaned").exists()
        assert child.stderr.read() == "bench: interrupted\n"


def test_the_schedulers_nodes_share_no_name_which_would_make_its_setup_quadratic():
    snapshot = scheduler.snapshot_of(3, 1, constrained=False)
    assert len(snapshot.nodes_by_hostname) == 3
