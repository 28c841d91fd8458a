"""The command `swarm-worker`, the node's daemon."""

import asyncio
import faulthandler
import fcntl
import gc
import os
import resource
import signal
import sys
import threading
from functools import partial

from swarm_api.node_file import NodeFile
from swarm_api.runtime import logs
from swarm_api.runtime._restarts import keep_running

from swarm_worker import config
from swarm_worker.config import Config
from swarm_worker.errors import ConfigError, PrivilegeError, StateError, WorkerError
from swarm_worker.libc import use_one_heap
from swarm_worker.net.reconciler import Network
from swarm_worker.tasks.runtime import Runtime

log = logs.get_logger(__name__)


def main(arguments: list[str] | None = None) -> int:
    """Run the daemon until SIGTERM or SIGINT. Exit codes: 0 stopped, 1 failed, 2 usage."""
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # errors of calls are reported in our own words
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    words = sys.argv[1:] if arguments is None else arguments
    only_checks = words[-1:] == ["--check"]
    try:
        settings = config.parse(words[:-1] if only_checks else words)
    except ConfigError as error:
        return _fail(error, 2)
    if only_checks:
        return _check(settings)
    use_one_heap()
    logs.configure(settings.log_level, settings.log_format)
    for warning in settings.warnings:
        log.warning(warning)
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]  # containers take some each, also without systemd
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    try:
        lock = _lock(settings)
        asyncio.run(_serve(settings))
    except WorkerError as error:
        return _fail(error, 1)
    settings.worker_pid_file.unlink(missing_ok=True)
    os.close(lock)
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(0)  # without waiting for threads: one may be pulling an image for minutes, which leaves nothing behind


def _check(settings: Config) -> int:
    """`--check`, for swarm-cli: a JoinRequest on standard input, a CheckList on standard output."""
    from swarm_api.node_pb2 import JoinRequest

    from swarm_worker.node.checkup import check_this_machine

    try:
        found = asyncio.run(check_this_machine(settings, JoinRequest.FromString(sys.stdin.buffer.read())))
    except WorkerError as error:
        return _fail(error, 1)
    sys.stdout.buffer.write(found.SerializeToString())
    return 0


_importing_engine = threading.Lock()


def docker_engine(settings: Config, node: NodeFile) -> tuple[Runtime, Network]:
    """Docker's engine and the kernel's networking, for this node."""
    _import_engine()
    _refuse_unprivileged()
    from swarm_api.addresses import split_address
    from swarm_api.defaults import RAFT_PORT_OFFSET, TRANSFER_PORT

    from swarm_worker.doctor.catalogue import kernel_error
    from swarm_worker.engine.api import DockerApi
    from swarm_worker.engine.containers import DockerRuntime
    from swarm_worker.engine.networks import DockerNetworks
    from swarm_worker.engine.run_files import RunFiles
    from swarm_worker.net.network import NodeNetwork

    api = DockerApi(settings.docker_host)
    networks = DockerNetworks(api)
    port = split_address(node.advertise_address)[1]
    api_ports = {port, split_address(node.listen_address)[1] if node.listen_address else port}
    cluster_ports = frozenset(api_ports | {port + RAFT_PORT_OFFSET for port in api_ports} | {TRANSFER_PORT})
    network = NodeNetwork(
        networks,
        node.node_id,
        node.overlay_address,
        settings.state_dir,
        settings.run_dir,
        cluster_ports=cluster_ports,
        kernel_trial=kernel_error,
    )
    return DockerRuntime(api, networks, node.node_id, RunFiles(settings.ended_runs_dir)), network


def _refuse_unprivileged() -> None:
    """Raise PrivilegeError unless the kernel lets this process at its firewall, which no node can do without."""
    _import_engine()
    from swarm_worker.net.firewall.watch import FirewallWatch

    try:
        FirewallWatch().close()
    except PermissionError as error:
        raise PrivilegeError(
            "This machine cannot be a node, because swarm-worker may not change its firewall (CAP_NET_ADMIN): run it "
            "as root, and in a container with --privileged, or try Raftswarm with 'swarm-cli cluster simulate'."
        ) from error


def _import_engine() -> None:
    """Import what `docker_engine` needs.

    This takes as long as everything else, so a thread does it while the daemon listens and waits for `join`.  Python
    gives one of two threads that import the same packages at once a module that is not complete: hence the lock.
    """
    with _importing_engine:
        import swarm_worker.engine.containers
        import swarm_worker.engine.networks
        import swarm_worker.net.network  # noqa: F401


async def _serve(settings: Config) -> None:
    gc.disable()  # imports leave no garbage, and the search for it would take a fifth of their time
    from swarm_worker.doctor.catalogue import refuse_unfit
    from swarm_worker.node.control import serve
    from swarm_worker.node.lifecycle import NodeLifecycle
    from swarm_worker.node.log_files import keep_rotating
    from swarm_worker.node.systemd import Notifier
    from swarm_worker.shutdown import is_shutting_down

    notifier = Notifier()
    faulthandler.enable()  # the SIGABRT of systemd's watchdog then logs where each thread hangs
    stopping = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)
    node = NodeLifecycle(settings, docker_engine, refuse_unfit, _refuse_unprivileged)
    node.start(may_wait=True)
    server = await serve(node, settings.node_socket)
    log.info("ready", socket=str(settings.node_socket), state_dir=str(settings.state_dir))
    notifying = loop.create_task(keep_running("reports to systemd", notifier.run))
    following = loop.create_task(keep_running("address watch", node.follow_address))
    rotating = loop.create_task(keep_running("log rotation", partial(keep_rotating, settings.log_dir)))
    await asyncio.to_thread(_import_engine)
    gc.enable()
    await stopping.wait()
    following.cancel()
    rotating.cancel()
    # systemd is busiest during a shutdown, and a doubt must not stop containers.
    with_machine = await asyncio.to_thread(is_shutting_down, if_unanswered=False, timeout_s=15)
    log.info("stopping with the machine" if with_machine else "stopping; containers keep running")
    await server.stop(0.5)
    if node.services and with_machine:
        await node.services.end_with_machine(notifier.ask_for_time)
    elif node.services:
        await node.services.announce_restart()
    await node.stop()
    notifying.cancel()


def _lock(settings: Config) -> int:
    """Create the directories and lock the pid file in them; the handle keeps the lock until the process ends."""
    path = settings.worker_pid_file
    try:
        settings.state_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        settings.run_dir.mkdir(mode=0o755, parents=True, exist_ok=True)
        handle = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)  # anyone who can read it can take the lock
        os.fchmod(handle, 0o600)
    except OSError as error:
        raise StateError(
            f"{error.filename or path} cannot be used: {error.strerror}; run swarm-worker as root."
        ) from error
    try:
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(handle)
        raise StateError(
            f"Another swarm-worker runs with {path}, process {path.read_text().strip() or 'unknown'}."
        ) from None
    os.truncate(handle, 0)
    os.write(handle, f"{os.getpid()}\n".encode())
    return handle


def _fail(error: WorkerError, code: int) -> int:
    sys.stderr.write(f"swarm-worker: {error}\n")
    return code
