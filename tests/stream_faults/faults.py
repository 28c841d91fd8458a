"""Each fault, what it must do to the streams, and its repair."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from signal import SIGCONT, SIGSTOP

from testbed.cluster import Testbed
from tests.stream_faults.streams import Streams

Fault = Callable[[Streams, Testbed], None]

_NODE_LOST = "Lost node n5"
_MANAGER_LOST = "The connection to the manager broke"
_KILLED = 137


def leader_killed(streams: Streams, _: Testbed) -> None:
    streams.leader.kill("swarm-manager")
    streams.swarm.wait_ready()
    streams.copies_complete()
    for one in (*streams.processes, streams.connection):
        one.goes_on()


def manager_killed(streams: Streams, _: Testbed) -> None:
    streams.manager.kill("swarm-manager")
    _all_fail(streams, _MANAGER_LOST)


def manager_cut_off(streams: Streams, testbed: Testbed) -> None:
    testbed.switch.set_port(streams.manager.name, up=False)
    try:
        _all_fail(streams, _MANAGER_LOST)
    finally:
        testbed.switch.set_port(streams.manager.name, up=True)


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


SHORT: tuple[Fault, ...] = (worker_killed, manager_killed, engine_restarted)
ALL: tuple[Fault, ...] = (*SHORT, leader_killed, manager_cut_off, worker_frozen, node_cut_off, containers_removed)
