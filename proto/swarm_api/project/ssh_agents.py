"""The user's ssh keys for a build on a node.  They stay on this machine: the node can only have them sign."""

import os
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from swarm_api.builds_pb2 import AgentRequest
from swarm_api.client.errors import BuildInputError

_LIST, _SIGN, _FAILURE = b"\x0b", b"\x0d", b"\x05"  # types of the agent protocol's messages
_LENGTH_BYTES = 4


@contextmanager
def ssh_agents(wanted: Mapping[str, str]) -> Iterator[Callable[[AgentRequest], bytes]]:
    """What answers a node's requests to the agents of `Build.ssh` meanwhile.  Raises OSError and BuildInputError."""
    with ExitStack() as stack:
        yield partial(_answer, {name: _agent(name, path, stack) for name, path in wanted.items()})


def _agent(name: str, path: str, stack: ExitStack) -> str:
    """The socket of an agent; for a key file, one is started."""
    path = path or os.environ.get("SSH_AUTH_SOCK", "")
    if not path:
        raise BuildInputError(f"The build needs an ssh agent, and none runs; start one, or name a key: {name}=FILE.")
    if Path(path).is_socket():
        return path
    address = f"{stack.enter_context(tempfile.TemporaryDirectory())}/agent"
    command = ["ssh-agent", "-D", "-a", address]
    agent = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
    stack.callback(agent.terminate)
    assert agent.stdout is not None
    agent.stdout.readline()  # it listens
    if subprocess.run(["ssh-add", "-q", path], env={**os.environ, "SSH_AUTH_SOCK": address}, check=False).returncode:
        raise BuildInputError(f"The ssh key {path} cannot be used; 'ssh-add' says why above.")
    return address


def _answer(sockets: Mapping[str, str], request: AgentRequest) -> bytes:
    if request.agent not in sockets or request.message[:1] not in (_LIST, _SIGN):
        return _FAILURE
    with socket.socket(socket.AF_UNIX) as agent, agent.makefile("rb") as answers:
        agent.connect(sockets[request.agent])
        agent.sendall(len(request.message).to_bytes(_LENGTH_BYTES) + request.message)
        return answers.read(int.from_bytes(answers.read(_LENGTH_BYTES)))
