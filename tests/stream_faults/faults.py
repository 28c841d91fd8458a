"""Each fault, what it must do to the streams, and its repair."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from signal import SIGCONT, SIGSTOP

from testbed.cluster import Testbed
from tests.stream_faults.command import Command
from tests.stream_faults.streams import SERVICE, Streams

Fault = Callable[[Streams, Testbed], None]

_NODE_LOST = "Lost node n5"
_MANAGER_LOST = "The connection to the manager broke"
_KILLED = 137
_FROZEN_S = 90  # 80 s are documented


def leader_killed(streams: Streams, _: Testbed) -> None:
    streams.leader.kill("swarm-manager")
    streams.swarm.wait_ready()
    streams.copies_complete()
    for one in (*streams.processes, streams.connection):
        one.goes_on()


def manager_killed(streams: Streams, _: Testbed) -> None:
    task = f"{SERVICE}.1"
    lasting = streams.start("exec", task, "sh", "-c", "echo on; until rm /go; do sleep 0.2; done; : > /ended")
    lasting.wait_for_output()
    streams.manager.kill("swarm-manager")
    _all_fail(streams, _MANAGER_LOST)
    lasting.fails(rf"{_MANAGER_LOST}\. The command goes on")
    streams.swarm.wait_ready()
    streams.swarm.cli("exec", task, "sh", "-c", ": > /go; until rm /ended; do sleep 0.2; done")


def manager_cut_off(streams: Streams, testbed: Testbed) -> None:
    testbed.switch.set_port(streams.manager.name, up=False)
    try:
        _all_fail(streams, _MANAGER_LOST)
    finally:
        testbed.switch.set_port(streams.manager.name, up=True)


def manager_frozen(streams: Streams, _: Testbed) -> None:
    through_socket = ("swarm-cli", "exec", f"{SERVICE}.1", "sh", "-c", "echo on; exec cat")
    with Command(streams.manager, *through_socket) as local:
        local.wait_for_output()
        streams.manager.kill("swarm-manager", SIGSTOP)
        try:
            streams.exec.wait(_FROZEN_S)
            _all_fail(streams, _MANAGER_LOST)
            local.fails(_MANAGER_LOST)
            streams.followers_go_on()
        finally:
            streams.manager.kill("swarm-manager", SIGCONT)


def worker_killed(streams: Streams, _: Testbed) -> None:
    streams.node.kill("swarm-worker")
    try:
        _all_fail(streams, _NODE_LOST)
    finally:
        streams.swarm.start_daemon(streams.node)


def worker_frozen(streams: Streams, _: Testbed) -> None:
    streams.node.kill("swarm-worker", SIGSTOP)
    try:
        _all_fail(streams, _NODE_LOST)
    finally:
        streams.node.kill("swarm-worker", SIGCONT)


def node_cut_off(streams: Streams, testbed: Testbed) -> None:
    testbed.switch.set_port(streams.node.name, up=False)
    try:
        _all_fail(streams, _NODE_LOST)
    finally:
        testbed.switch.set_port(streams.node.name, up=True)


def engine_restarted(streams: Streams, _: Testbed) -> None:
    streams.node.engine.crash()
    try:
        streams.fail("Docker")
    finally:
        streams.node.engine.start()
    streams.connection.goes_on()


def containers_removed(streams: Streams, _: Testbed) -> None:
    containers = streams.node.run(["docker", "ps", "-q", "--filter", "name=streams"]).stdout.split()
    with ThreadPoolExecutor() as pool:
        removal = pool.submit(streams.node.run, ["docker", "rm", "-f", *containers], check=False)
        assert [one.wait() for one in streams.processes] == [_KILLED] * 3, [one.errors for one in streams.processes]
        for one in streams.processes:
            one.fails("The process ended with exit code 137|The task ended")
        streams.connection.wait()
        streams.copies_complete()  # the engine waits for them
        removal.result()


def _all_fail(streams: Streams, reason: str) -> None:
    streams.fail(reason)
    streams.connection_fails(reason)


ALL: tuple[Fault, ...] = (
    worker_killed,
    manager_killed,
    engine_restarted,
    leader_killed,
    node_cut_off,
    manager_cut_off,
    manager_frozen,
    worker_frozen,
    containers_removed,
)
