"""One machine of a simulated cluster: a folder, an agent and perhaps a real manager."""

import asyncio
import ctypes
import signal
import subprocess
import sys
from pathlib import Path

from swarm_api.node_paths import NodePaths
from swarm_api.node_pb2 import OVERLAY_ENCRYPTION_OFF, InitRequest, InitResponse
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.releases import VERSION
from swarm_api.security.identity import NodeCredentials
from swarm_api.types_pb2 import NODE_AVAILABILITY_ACTIVE

from swarm_worker.errors import NodeStateError
from swarm_worker.libc import libc
from swarm_worker.manager_link.channels import ChannelPool, open_session_channel, open_tunnel_channel
from swarm_worker.manager_link.session import Session
from swarm_worker.manager_link.tunnels import Tunnels
from swarm_worker.node.join import join
from swarm_worker.simulation.agent import SimulatedAgent
from swarm_worker.simulation.answers import answer

#: Of all machines. Calls on loopback always come from it, and Raft distrusts a peer that calls from another address.
HOST = "127.0.0.1"
_PR_SET_PDEATHSIG = 1


class Machine:
    """A node whose parts can be killed and started again."""

    def __init__(self, folder: Path, address: str) -> None:
        """`address` is that of its manager; empty: it has none."""
        self.name = folder.name
        self.address = address
        self.is_manager = bool(address)
        self.paths = NodePaths(folder, folder)
        self.session: Session | None = None
        self._agent = SimulatedAgent(NodeDescription(hostname=self.name, raftswarm_version=VERSION, simulated=True))
        self._manager: subprocess.Popen[bytes] | None = None
        self._worker: asyncio.Task[None] | None = None
        self._log = folder / "manager.log"
        self._config = folder / "empty.toml"  # so that the settings of a real node on this machine do not count
        folder.mkdir()
        self._config.touch()

    def init(self, web_port: int) -> InitResponse:
        """Create the cluster. Blocks."""
        request = InitRequest(name="simulated", advertise_address=self.address, listen_address=self.address)
        request.overlay_encryption = OVERLAY_ENCRYPTION_OFF  # nothing leaves this machine
        request.web.enabled = True
        request.web.port = web_port
        self._manager = self._spawn("init", subprocess.PIPE)
        response, _ = self._manager.communicate(request.SerializeToString())
        if self._manager.returncode:
            self.check_manager()
        return InitResponse.FromString(response)

    async def join(self, token: str, manager: str) -> None:
        """Become a node of the cluster of that manager."""
        issued = await join(token, [manager], self.name, NODE_AVAILABILITY_ACTIVE)
        issued.credentials.save(self.paths.node_dir)
        issued.node_file(self.address, self.address, "").save(self.paths.node_dir)

    def start(self, managers: tuple[str, ...]) -> None:
        """Start the parts that do not run."""
        if self.is_manager and (self._manager is None or self._manager.poll() is not None):
            self._manager = self._spawn("run", subprocess.DEVNULL)
        if self._worker is None:
            own = NodeCredentials.load(self.paths.node_dir)
            self._pool = ChannelPool(lambda address: open_session_channel(address, own))
            self._tunnels = Tunnels(lambda address: open_tunnel_channel(address, own), answer)
            self.session = Session(
                self._agent,
                self._pool,
                managers,
                node_address=HOST,
                on_managers=lambda _: None,
                on_node=lambda _: None,
                on_dial=self._tunnels.dial,
            )
            self._worker = asyncio.create_task(self.session.run())

    def kill_manager(self) -> None:
        """End the manager with SIGKILL."""
        if self._manager is not None:
            self._manager.kill()
            self._manager.wait()

    async def kill(self) -> None:
        """End all parts, as a loss of power does."""
        self.kill_manager()
        if self._worker is not None:
            self._worker.cancel()
            await asyncio.wait({self._worker})
            await self._tunnels.close()
            await self._pool.close()
            self._worker = None
            self._agent.lose_power()

    def check_manager(self) -> None:
        """Raise NodeStateError if the manager has ended."""
        if self._manager is not None and self._manager.poll() is not None:
            last_line = self._log.read_text(errors="replace").strip().rpartition("\n")[2]
            raise NodeStateError(f"The manager of {self.name} has ended: {last_line or 'it was killed'}")

    def _spawn(self, command: str, pipes: int) -> "subprocess.Popen[bytes]":
        python = [sys.executable, "-I" if sys.flags.isolated else "-P"]
        flags = [f"--state-dir={self.paths.state_dir}", f"--run-dir={self.paths.run_dir}", f"--config={self._config}"]
        with self._log.open("ab") as log:
            argv = [*python, "-m", "swarm_manager.main", command, *flags]
            return subprocess.Popen(argv, stdin=pipes, stdout=pipes, stderr=log, preexec_fn=_die_with_parent)


def _die_with_parent() -> None:
    libc.prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
