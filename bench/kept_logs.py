"""Whether logs last and stay within their bounds, and how fast the kept ones are searched.

Measured   the most that the disk holds of a task that writes --written-mb, while it runs and when it is removed
           seconds for `service logs --grep` through --searched-mb of kept logs, against `zgrep -E` on the same files,
           for a word and for an expression; how much the worker's memory grows meanwhile
Checks     the log of a crash is whole after ten deploys and a loss of power; both searches find the same lines
Same       host, files, pattern; the turns are interleaved. The searched logs are written straight into the node's store
"""

import contextlib
import random
import re
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path

from swarm_api.node_paths import NodePaths
from swarm_worker.core.kept_logs import KeptLog
from swarm_worker.core.log_rotation import DEFAULT_ROTATION
from swarm_worker.engine.frames import frame
from swarm_worker.logs.store import KeptLogs

from bench.arena import IMAGE, hosts_up, parser
from bench.figures import Check, Figure, Limit, Report
from bench.raftswarm import DAEMON, Raftswarm, pids
from testbed.engine import SWARM_MODE_OPTIONS
from testbed.host import Host
from testbed.process import resident_bytes, wait_until
from testbed.swarm import INIT

MB, MIB = 10**6, 2**20
DEPLOYS = 10
CRASH_LINES = 5000
BOUND_MIB = int(DEFAULT_ROTATION["max-size"].removesuffix("m")) * int(DEFAULT_ROTATION["max-file"])
PATTERNS = {"a word": "deadlock", "an expression": "(GET|POST) /[a-z]+/[0-9]+ 5[0-9]{2} "}
RARE_EVERY = 5000  # lines
_REQUEST = re.compile(rb"request=\d+")


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3, written_mb=5000, searched_mb=1000, searched_logs=40).parse_args(argv)
    report = Report("kept_logs")
    with hosts_up(options.testbed, 1) as arena:
        (host,) = arena.hosts
        host.run([*INIT, "--advertise-addr", host.address])
        host.at_boot([DAEMON])
        _crash(host, report)
        _flood(host, options.written_mb, report)
        files = _keep_logs(host, options.searched_mb * MB, options.searched_logs)
        _search(host, files, options.searched_mb, options.rounds, report)
    report.print()
    return 0


def _crash(host: Host, report: Report) -> None:
    script = f'[ "$DEPLOY" ] && echo deployed && exec sleep 1d; seq {CRASH_LINES}; exit 1'
    _create(host, "crash", script, "--restart-condition", "none", "--update-monitor", "1s")
    wait_until(lambda: "exited with code 1" in _service(host, "ps", "crash"), "the crash", 120, 1)
    for number in range(DEPLOYS):
        _service(host, "update", "--env-add", f"DEPLOY={number}", "crash")
    host.power_off()
    host.power_on(SWARM_MODE_OPTIONS)
    logs = ["swarm-cli", "service", "logs", "--no-prefix", "crash"]
    wait_until(lambda: host.run(logs, check=False).returncode == 0, "the node's return", 120, 1)
    numbers = [int(line) for line in host.run(logs).stdout.split() if line.isdecimal()]
    is_whole = numbers == list(range(1, CRASH_LINES + 1))
    what = f"a crash's log is whole after {DEPLOYS} deploys and a reboot"
    report.checks.append(Check(what, is_whole, f"{len(numbers)} of {CRASH_LINES} lines"))


def _flood(host: Host, size_mb: int, report: Report) -> None:
    def write() -> None:
        _create(host, "flood", f"yes $(seq 100 200) | head -c {size_mb * MB}; echo; echo written; exec sleep 1d")
        last_line = ["swarm-cli", "service", "logs", "--tail", "1", "flood"]
        wait_until(lambda: "written" in host.run(last_line, check=False).stdout, "the last line", 120 + size_mb, 3)

    def remove() -> None:
        _service(host, "rm", "flood")
        containers = ["docker", "ps", "--all", "--quiet", "--filter", "name=flood"]
        wait_until(lambda: not host.run(containers).stdout, "the container's removal", 120, 1)

    before = _log_bytes(host)
    # For a moment there are both the engine's log and the kept one.
    for when, work, most in (("it runs", write, BOUND_MIB), ("it is removed", remove, 2 * BOUND_MIB)):
        peak_mib = (_peak(partial(_log_bytes, host), work) - before) / MIB
        what = f"on disk of a task that writes {size_mb:,} MB, while {when}"
        report.figures.append(Figure(what, "MiB", [peak_mib], limits=(Limit("worst", most),)))


def _keep_logs(host: Host, size_bytes: int, count: int) -> list[Path]:
    """Give a service so many kept logs, and return their files."""
    _create(host, "shop", "exec sleep 1d")  # a manager asks only the nodes on which a service has had tasks
    with Raftswarm([host]).client() as client:
        service_id = client.services.get("shop").id
    store, now_ns = KeptLogs(_kept_folder(host)), time.time_ns()
    for number in range(count):
        log = KeptLog(f"shop{number}", service_id=service_id, service="shop", slot=number + 1, kept_ns=now_ns)
        store.write(log, _requests(random.Random(number), size_bytes // count))
    return sorted(_kept_folder(host).glob("shop*.gz"))


def _requests(rng: random.Random, size_bytes: int) -> Iterator[bytes]:
    """Yield the frames of a web server's log, in which a few requests fail."""
    second = int(time.time()) - 86_400
    while size_bytes > 0:
        second += 1
        at = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(second))
        outcomes = ["200 served from the cache"] * RARE_EVERY
        outcomes[rng.randrange(RARE_EVERY)] = "503 deadlock detected"
        lines = (
            f"{at}.{number * 199_999:09}Z level=info request={rng.getrandbits(24)} "
            f"GET /orders/{rng.getrandbits(12)} {outcome} in {rng.getrandbits(7)} ms\n"
            for number, outcome in enumerate(outcomes)
        )
        frames = b"".join(frame(line.encode()) for line in lines)
        size_bytes -= len(frames)
        yield frames


def _search(host: Host, files: list[Path], size_mb: int, rounds: int, report: Report) -> None:
    def compare_all() -> None:
        for kind, pattern in PATTERNS.items():
            _compare(host, files, f"search {size_mb:,} MB for {kind}", pattern, rounds, report)

    def memory() -> int:
        return sum(map(resident_bytes, workers))

    workers = pids(host, DAEMON)
    before = memory()
    grown_mib = (_peak(memory, compare_all) - before) / MIB
    report.figures.append(Figure("more memory in the worker", "MiB", [grown_mib], limits=(Limit("worst", 50),)))


def _compare(host: Host, files: list[Path], what: str, pattern: str, rounds: int, report: Report) -> None:
    ours, peer, same = [], [], 0
    for _ in range(rounds):
        our_s, found = _timed(host, ["swarm-cli", "service", "logs", "--grep", pattern, "shop"])
        peer_s, expected = _timed(host, ["zgrep", "-ahE", pattern, *files])
        ours.append(our_s)
        peer.append(peer_s)
        same += found == expected
    report.figures.append(Figure(what, "s", ours, peer, "zgrep", (Limit("ratio", 2),)))
    report.checks.append(Check(f"{what}: the lines of zgrep", same == rounds, f"{same} of {rounds} times"))


def _timed(host: Host, command: Sequence[str | Path]) -> tuple[float, list[bytes]]:
    """Return how long a search takes, and which requests it finds."""
    out = host.folder / "found"
    began = time.perf_counter()
    host.run(["sh", "-c", '"$@" > "$0"', out, *command], timeout_s=600)
    return time.perf_counter() - began, sorted(_REQUEST.findall(out.read_bytes()))


def _peak(measure: Callable[[], int], work: Callable[[], None]) -> int:
    """Return the highest measurement while the work is done."""
    peak = measure()
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(work)
        while wait([running], timeout=0.02).not_done:
            peak = max(peak, measure())
        running.result()
    return peak


def _log_bytes(host: Host) -> int:
    sizes = {}  # by inode: rotation renames files while they are counted
    with contextlib.suppress(FileNotFoundError):
        for path in (*host.folder.glob("docker/containers/*/*.log*"), *_kept_folder(host).glob("*")):
            status = path.stat()
            sizes[status.st_ino] = status.st_size
    return sum(sizes.values())


def _kept_folder(host: Host) -> Path:
    return NodePaths(host.folder / "raftswarm").kept_logs_dir


def _create(host: Host, name: str, script: str, *flags: str) -> None:
    flags += ("--pull", "never", "--stop-signal", "KILL")
    _service(host, "create", "-d", "--name", name, *flags, IMAGE, "sh", "-c", script)


def _service(host: Host, *words: str) -> str:
    return host.run(["swarm-cli", "service", *words]).stdout


if __name__ == "__main__":
    sys.exit(main())
