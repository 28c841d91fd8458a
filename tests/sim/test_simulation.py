"""The real Raft members in a simulated world: every promise holds, and with a mitigation off the simulation notices."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sampling import sampled
from tests.sim.sabotage import SABOTAGES

ROOT = Path(__file__).parents[2]
REGRESSIONS = Path(__file__).with_name("regressions.txt")
#: Where few histories show the violation, the search begins at one. After a change of the simulation it takes longer.
FIRST_SEEDS = {
    "barrier": 39,
    "join-point": 2,
    "living-link": 9,
    "read-round": 80,
    "self-count": 169,
    "snapshot-checks": 478,
    "sync-before-ack": 37,
    "vote": 32,
}
HAPPENS = (
    "I/O errors hit",
    "blackouts",
    "clock changes",
    "conflicts",
    "crashes",
    "deafenings",
    "elections won",
    "frames doubled",
    "frames lost",
    "frames out of order",
    "freezes",
    "full disks hit",
    "leadership transfers",
    "isolations",
    "linearizable reads",
    "link resets",
    "membership changes committed",
    "one way partitions",
    "outcomes unknown",
    "partitions",
    "power cuts",
    "restarts",
    "retries",
    "snapshots installed",
    "snapshots written",
    "torn tails cut",
    "writes acknowledged",
)


def simulate(*arguments: str) -> subprocess.CompletedProcess[str]:
    """In a process of its own: sets keep their order there, so that a seed says everything."""
    command = [sys.executable, str(ROOT / "scripts" / "simulate"), "--jobs=1", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=600, cwd=ROOT, check=False)


def happened(done: subprocess.CompletedProcess[str]) -> dict[str, int]:
    """What the summary counts."""
    lines = re.findall(r"^  (\S.*?) +([\d,]+)$", done.stdout, re.MULTILINE)
    return {what: int(number.replace(",", "")) for what, number in lines}


@pytest.mark.long
def test_the_same_seed_plays_the_same() -> None:
    first, second = (simulate("--seeds", "4", "--start", "77") for _ in range(2))
    assert first.stdout.startswith("4 seeds"), first.stderr
    assert happened(first) == happened(second)


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_many_histories_hold_and_contain_every_fault() -> None:
    done = simulate("--seeds", "150", "--start", "1000")
    assert done.returncode == 0, done.stdout + done.stderr
    counts = happened(done)
    rare = {what: counts.get(what, 0) for what in HAPPENS if counts.get(what, 0) < 10}
    assert not rare, f"these hardly happen any more: {rare}"


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("kind", [(), ("--lives",)], ids=["plain", "lives"])
def test_histories_that_once_failed_hold(kind: tuple[str, ...]) -> None:
    done = simulate("--regressions", str(REGRESSIONS), *kind)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.parametrize("mitigation", sampled(sorted(SABOTAGES), short=2))
def test_with_a_mitigation_off_the_violation_is_found(mitigation: str) -> None:
    done = simulate(
        "--seeds", "2000", "--start", str(FIRST_SEEDS.get(mitigation, 0)), "--without", mitigation, "--stop-at", "1"
    )
    assert done.returncode == 1, f"nothing was found without {mitigation}: {done.stdout}{done.stderr}"
    assert f"--without {mitigation}" in done.stdout, "the command that replays it is printed"


@pytest.mark.long
def test_histories_with_a_copied_manager_hold() -> None:
    done = simulate("--seeds", "3", "--copies")
    assert done.returncode == 0, done.stdout + done.stderr
    assert happened(done)["links of copies refused"]


@pytest.mark.long
def test_histories_in_which_managers_return_empty_hold() -> None:
    done = simulate("--seeds", "6", "--lives")
    assert done.returncode == 0, done.stdout + done.stderr
    counts = happened(done)
    assert counts["returns under the old id"]
    assert not [what for what in counts if what.startswith("former life")]
