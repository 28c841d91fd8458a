"""A simulated cluster on this machine, which a process of the worker's package runs."""

import contextlib
import json
import subprocess
import sys
from collections.abc import Iterator

from swarm_api.client._polling import poll
from swarm_api.client.access import Access, Credentials, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.user_token import make_user_token
from swarm_api.security.identity import new_key_and_csr

from swarm_cli.errors import CliError

ORDERS = "'kill NODE', 'kill-manager NODE' or 'start NODE'"
_ACTIONS = ("kill", "kill-manager", "start")
_MANAGERS = 3
_WAIT_S = 60.0


class Simulation:
    """A simulated cluster that is ready. It is reached by explicit addresses, never by a context or a variable."""

    def __init__(self, process: "subprocess.Popen[bytes]") -> None:
        self._process = process
        with Client(Access((Endpoint(f"unix:{self._answer()['socket']}"),)), budget_s=_WAIT_S) as first:
            infos = poll(first.info, _WAIT_S, interval_s=0.05)
            if not any(sum(manager.voter for manager in info.managers) == _MANAGERS for info in infos):
                raise CliError("The simulated managers did not form a cluster in time; try again with less load.")
            key_pem, csr_pem = new_key_and_csr()
            issued = first.user_certificate(csr_pem, "", "token of the simulation")
            link = first.login_link("")
        self.managers = sorted(peer.address for peer in issued.managers)
        self.token = make_user_token(self.managers, issued.ca_pem, issued.certificate_pem, key_pem)
        self.login_link = f"https://127.0.0.1:{link.web.port}/login#{link.secret}"
        self._credentials = Credentials(issued.ca_pem, issued.certificate_pem, key_pem)

    def obey(self, order: str) -> str:
        """Carry out an order, and return the name of its node. Raises CliError and the client's errors."""
        words = order.split()
        if words[0] not in _ACTIONS or len(words) != 2:
            raise CliError(f"{order.strip()!r} is not an order; give {ORDERS}.")
        action, name = words
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):  # reading the answer reports it
            self._process.stdin.write(f"{action} {self._leader() if name == 'leader' else name}\n".encode())
        return self._answer()["node"]

    def _leader(self) -> str:
        access = Access(tuple(Endpoint(address, self._credentials) for address in self.managers))
        with Client(access, budget_s=_WAIT_S / 2) as client:
            return client.nodes.get(client.info().leader_id).description.hostname

    def _answer(self) -> dict[str, str]:
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            raise CliError("The process of the simulated cluster has ended; run this command again.")
        answer: dict[str, str] = json.loads(line)
        if "error" in answer:
            raise CliError(answer["error"])
        return answer


@contextlib.contextmanager
def simulation() -> Iterator[Simulation]:
    """Start a simulated cluster, and remove it afterwards. Raises CliError."""
    if sys.platform != "linux":
        raise CliError("The managers run only on Linux; use a virtual machine, WSL or a container.")
    command = [sys.executable, "-I" if sys.flags.isolated else "-P", "-m", "swarm_worker.simulation"]
    # In a session of its own, it outlives a signal to our process group, and can clean up.
    with subprocess.Popen(
        command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
    ) as process:
        try:
            yield Simulation(process)
        finally:
            process.communicate()  # it ends with its input
