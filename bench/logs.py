"""How fast logs are read and followed, and what followers cost.

Measured   seconds to print 20 tasks x 10,000 lines that lie on four nodes, by `service logs` of each orchestrator, on
           one host, into a file
           milliseconds from Docker's time of a line until a follower has it, with 4 tasks that print 10 times a second
           how much the memory of a manager and of a worker grows with 200 followers of 4 tasks, and one that reads
           nothing of a task that writes without pause
Checks     every line of every task is there, in its order
Same       hosts, engines, image, command; the turns are interleaved
"""

from __future__ import annotations

import asyncio
import calendar
import re
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import grpc
from swarm_api.client.client import LogOptions, LogSelection, replicated
from swarm_api.containers_pb2 import LogRead, ReadLogsRequest, ReadLogsResponse
from swarm_api.containers_pb2_grpc import ContainersStub

from bench.arena import Arena, both_up, parser
from bench.docker_swarm import DockerSwarm
from bench.figures import Check, Figure, Limit, Report
from bench.raftswarm import DAEMON, MANAGER, Raftswarm, manager_socket
from bench.side import remove_wholly
from testbed.host import Host
from testbed.process import wait_until

TASKS, LINES = 20, 10_000
PRINT = f"i=0; while [ $i -lt {LINES} ]; do i=$((i+1)); echo line $i of a log; done; sleep 1000000"
TICK = "while :; do echo tick; sleep 0.1; done"
BEAT = "while :; do echo beat; sleep 1; done"
POUR = "yes 0123456789012345678901234567890123456789012345678901234567890123456789 | head -c 300000000; sleep 1000000"
FOLLOWERS = 200
TIMEOUT_S = 110  # `docker service logs` may hang
_LINE = re.compile(r"^\s*(\S+)\s*\| line (\d+) of a log$")


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=5).parse_args(argv)
    report = Report("logs")
    with both_up(options.testbed) as (arena, ours, peer):
        _follow(arena, ours, report)
        _load(arena, ours, report)
        for name in ("tick", "beat", "pour"):
            remove_wholly(ours, name)
        _read(arena, ours, peer, options.rounds, report)
    report.print()
    return 0


def _read(arena: Arena, ours: Raftswarm, peer: DockerSwarm, rounds: int, report: Report) -> None:
    first = arena.hosts[0]
    _create(ours, arena, "lines", PRINT, TASKS)
    first.run([
        "docker", "service", "create", "--detach", "--name", "lines", "--replicas", str(TASKS), "--no-resolve-image",
        arena.image_id, "sh", "-c", PRINT,
    ])  # fmt: skip
    commands = {ours.name: "swarm-cli service logs lines", peer.name: "docker service logs lines"}
    wait_until(lambda: _is_whole(_print(first, commands[ours.name])[1]), "all lines", 120, 1)
    times: dict[str, list[float | None]] = defaultdict(list)
    whole: dict[str, int] = defaultdict(int)
    for number in range(rounds):
        for name, command in sorted(commands.items(), reverse=bool(number % 2)):
            if None in times[name]:  # it has no median any more, and each hang takes minutes
                continue
            taken_s, out = _print(first, command)
            times[name].append(taken_s)
            whole[name] += _is_whole(out)
            print(f"  {name}: {f'{taken_s:.2f} s' if taken_s else 'did not end'}", file=sys.stderr, flush=True)
    what = f"read {TASKS} x {LINES:,} lines"
    report.figures.append(Figure(what, "s", times[ours.name], times[peer.name], peer.name, (Limit("ratio", 0.5),)))
    seen = ", ".join(f"{name} {count} of {len(times[name])} times" for name, count in whole.items())
    report.checks.append(Check("every line is there, in its task's order", whole[ours.name] == rounds, seen))
    ours.remove("lines")
    first.run(["docker", "service", "rm", "lines"])


def _print(host: Host, command: str) -> tuple[float | None, Path]:
    """How long the command takes, None if it does not end; and the file with what it prints."""
    out = host.folder / "printed"
    began = time.perf_counter()
    done = host.run(["sh", "-c", f"timeout {TIMEOUT_S} {command} > {out}"], check=False)
    return None if done.returncode else time.perf_counter() - began, out


def _is_whole(out: Path) -> bool:
    found: dict[str, list[int]] = defaultdict(list)
    for line in out.read_text().splitlines():
        if match := _LINE.match(line):
            found[match[1]].append(int(match[2]))
    return len(found) == TASKS and all(numbers == list(range(1, LINES + 1)) for numbers in found.values())


def _create(ours: Raftswarm, arena: Arena, name: str, script: str, replicas: int) -> None:
    spec = replicated(name, arena.image_id, replicas=replicas, args=["sh", "-c", script])
    spec.task.log_driver.name = "json-file"
    spec.task.log_driver.options.update({"max-size": "100m", "max-file": "2"})
    with ours.client() as client:
        service = client.services.create(spec)
        client.wait_converged(service, timeout_s=60)


def _follow(arena: Arena, ours: Raftswarm, report: Report) -> None:
    _create(ours, arena, "tick", TICK, 4)
    late_ms: list[float] = []
    with ours.client() as client:
        for lines in client.logs(LogSelection(services=["tick"]), LogOptions(follow=True, tail=0)):
            now = time.time()
            late_ms += [(now - _seconds(line.at)) * 1000 for line in lines]
            if len(late_ms) > 1000:
                break
    late_ms.sort()
    for share, most in ((50, 50), (99, 200)):
        value = late_ms[len(late_ms) * share // 100]
        print(f"  latency, p{share}: {value:.0f} ms", file=sys.stderr, flush=True)
        report.figures.append(Figure(f"latency of a line, p{share}", "ms", [value], limits=(Limit("median", most),)))


def _seconds(at: bytes) -> float:
    return calendar.timegm(time.strptime(at[:19].decode(), "%Y-%m-%dT%H:%M:%S")) + float(at[19:29])


def _load(arena: Arena, ours: Raftswarm, report: Report) -> None:
    _create(ours, arena, "pour", POUR, 1)
    _create(ours, arena, "beat", BEAT, 4)
    before = _memory(arena)
    early, late = asyncio.run(_follow_all(arena))
    for program in (MANAGER, DAEMON):
        values = [_grown(before[program], after[program]) for after in (early, late)]
        what = f"memory for {FOLLOWERS} followers, {program}"
        report.figures.append(Figure(what, "MiB", values, limits=(Limit("worst", 60),)))


async def _follow_all(arena: Arena) -> tuple[dict[str, list[int]], dict[str, list[int]]]:
    """The memory when all followers have lines, and 30 s later."""
    have_lines = asyncio.Semaphore(0)
    async with grpc.aio.insecure_channel(f"unix:{manager_socket(arena.hosts[0])}") as channel:
        followers = [asyncio.create_task(_follow_one(channel, have_lines)) for _ in range(FOLLOWERS)]
        idle = await _opened(channel, "pour")
        async with asyncio.timeout(120):
            for _ in followers:
                await have_lines.acquire()
        early = _memory(arena)
        await asyncio.sleep(30)
        late = _memory(arena)
        idle.cancel()
        for follower in followers:
            follower.cancel()
        await asyncio.wait(followers)
    return early, late


async def _follow_one(channel: grpc.aio.Channel, have_lines: asyncio.Semaphore) -> None:
    """Follow the four tasks; release `have_lines` when each has sent a line."""
    call, silent = await _opened(channel, "beat"), 4
    while isinstance(message := await call.read(), ReadLogsResponse):
        if message.HasField("chunk"):
            silent -= 1
            if not silent:
                have_lines.release()
            await call.write(ReadLogsRequest(taken=message.chunk.log))
        elif message.HasField("end"):  # a busy node may take too long to open hundreds of tunnels at once
            print(f"  again: {message.end.problem}", file=sys.stderr, flush=True)
            await asyncio.sleep(1)
            await call.write(ReadLogsRequest(read=LogRead(log=message.end.log, follow=True, tail=0)))


async def _opened(channel: grpc.aio.Channel, service: str) -> Any:
    """A call that follows the new lines of a service, of which nothing has been read yet."""
    stub: Any = ContainersStub(channel)  # typed as if calls needed an iterator of requests
    call = stub.ReadLogs()
    await call.write(ReadLogsRequest(selection=LogSelection(services=[service], follow=True)))
    for source in (await call.read()).sources.sources:
        await call.write(ReadLogsRequest(read=LogRead(log=source.id, follow=True, tail=0)))
    return call


def _grown(before: Sequence[int], after: Sequence[int]) -> float:
    """By how many MiB it has grown where it has grown most."""
    return max(new - old for old, new in zip(before, after, strict=True)) / 1024**2


def _memory(arena: Arena) -> dict[str, list[int]]:
    """Bytes by program, on each host."""
    found = [host.memory_bytes() for host in arena.hosts]
    return {program: [one.get(program, 0) for one in found] for program in (MANAGER, DAEMON)}


if __name__ == "__main__":
    sys.exit(main())
