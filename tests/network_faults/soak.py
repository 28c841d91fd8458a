"""Play faults on a real cluster, and judge every lookup and request by the real bounds (docs/internals/testing.md).

  scripts/soak network                                   every fault, again and again for 16 minutes
  scripts/soak network --seed 7 --engine 28              another order and other victims, on Docker 28
  scripts/soak network --faults kill,power --seconds 60  only these

The bounds are for a machine that has no other work. Exit code 0: all were kept.  1: not.  Needs root.
For each fault with a violation, it names a folder with the failed requests and each host's logs and networking.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import random
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from testbed.cluster import Testbed
from testbed.errors import TestbedError
from testbed.swarm import Swarm
from tests.network_faults.evidence import Evidence
from tests.network_faults.faults import FAULTS
from tests.network_faults.stage import IMAGES, LONG, Stage

_HOSTS = 4
_SHOWN = 4  # violations of one fault, from each end
_FAILURES = (TestbedError, AssertionError, OSError)


def arguments(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser("soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("subject", choices=["network"])
    parser.add_argument("--seed", type=int, default=1, metavar="N", help="draws the order and the victims (1)")
    parser.add_argument("--seconds", type=float, default=960, metavar="S", help="at least; each fault comes (960)")
    parser.add_argument("--engine", metavar="VERSION", help="of scripts/engine (the machine's own)")
    parser.add_argument("--faults", type=_faults, default=list(FAULTS), metavar="A,B", help=", ".join(FAULTS))
    return parser.parse_args(words)


def _faults(text: str) -> list[str]:
    if unknown := [name for name in text.split(",") if name not in FAULTS]:
        raise argparse.ArgumentTypeError(f"there is no fault {unknown[0]}; there are {', '.join(FAULTS)}")
    return text.split(",")


def schedule(names: Sequence[str], seed: int) -> Iterator[str]:
    """Round after round of all faults, each in another order."""
    draw = random.Random(seed)
    while True:
        yield from draw.sample(names, len(names))


@contextlib.contextmanager
def evidence_in(folder: Path, stage: Stage) -> Iterator[Evidence]:
    """Collect evidence meanwhile. Keep it after a failure too, and name the folder if it is kept."""
    evidence = Evidence(stage, folder)
    try:
        with evidence.collecting():
            try:
                yield evidence
            except _FAILURES as error:
                evidence.keep(error=error)
                raise
    finally:
        if folder.exists():
            print(f"           evidence: {folder}")


def soak(stage: Stage, names: Sequence[str], seed: int, seconds: float, kept: Path) -> int:
    """Play and print; the number of violations. Their evidence goes into the folder `kept`."""
    began, samples, violations = time.monotonic(), 0, 0
    for number, name in enumerate(schedule(names, seed)):
        if number >= len(names) and time.monotonic() - began >= seconds:
            break
        print(f"{time.monotonic() - began:5.0f} s  {name}: ", end="", flush=True)
        with evidence_in(kept / f"{number + 1}-{name}", stage) as evidence:
            try:
                verdict = stage.play(FAULTS[name])
            except _FAILURES as error:
                print(f"FAILED: {error}")
                evidence.keep(error=error)
                violations += 1
                verdict = stage.play(lambda _: None)  # raises in turn unless the cluster recovers
            wrong = sorted(verdict.violations, key=lambda mistake: mistake.sample.sent)
            lags = "".join(f"; {change} {lag_s:.2f} s" for change, lag_s in sorted(verdict.lags_s.items()))
            print(f"{verdict.samples} answers, {len(wrong)} violations{lags}; load {os.getloadavg()[0]:.1f}")
            for mistake in (*wrong[:_SHOWN], *wrong[_SHOWN:][-_SHOWN:]):
                print(f"           {mistake}")
            if wrong:
                evidence.keep(wrong)
        samples, violations = samples + verdict.samples, violations + len(wrong)
    took_s = time.monotonic() - began
    with evidence_in(kept / "idle-connections", stage):
        stage.use_idle_connections()
    print(f"{samples} answers, {violations} violations; connections that were idle for {took_s:.0f} s work")
    print(f"asking took {stage.probes.cpu_s / took_s:.0%} of one processor")
    return violations


def main() -> int:
    """The exit code."""
    args = arguments(sys.argv[1:])
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the hosts are taken down
    kept = Path(tempfile.mkdtemp(prefix="soak-network-"))
    try:
        with Testbed(f"soak-{os.getpid()}") as testbed:
            swarm = Swarm(testbed.up(_HOSTS, images=IMAGES, engine=args.engine))
            swarm.form()
            with Stage(testbed, swarm, LONG, args.seed) as stage:
                return 1 if soak(stage, args.faults, args.seed, args.seconds, kept) else 0
    except _FAILURES as error:
        print(f"soak: {error}", file=sys.stderr)
        return 1
    finally:
        if not any(kept.iterdir()):
            kept.rmdir()


if __name__ == "__main__":
    sys.exit(main())
