"""Keeps a network with IPv6 from making the node a router between the machine's other networks.

An engine that turns on forwarding sets the policy of the chain FORWARD to DROP, but older ones (20.10, 26) do so in
IPv4 only.  The node does the same for IPv6.  Like the forwarding, the policy outlasts the network.
"""

from pathlib import Path

from swarm_worker.net.errors import NetworkError
from swarm_worker.net.families import IPV6
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.sysctl import forward_ipv6, forwards_ipv6, has_ipv6


class Ipv6Transit:
    """Sets the policy, unless the machine was a router before."""

    def __init__(self, mark: Path) -> None:
        """`mark` records that it was none: after a reboot the engine turns on forwarding before the worker starts."""
        self._mark = mark
        self._is_closed = False

    def close(self) -> None:
        """Set the policy, then forward. Call it before the engine makes a network with IPv6. Raises NetworkError."""
        self._set_policy()
        forward_ipv6()

    def _set_policy(self) -> None:
        if self._is_closed or (forwards_ipv6() and not self._mark.exists()):
            return
        _drop()
        try:
            self._mark.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._mark.touch()
        except OSError as error:
            raise NetworkError(f"The file {self._mark} could not be written: {error.strerror}.") from error
        self._is_closed = True

    def restore(self) -> None:
        """Set the policy again if the node set it and still forwards: a flush removes it. Raises CommandError."""
        if self._mark.exists() and has_ipv6() and forwards_ipv6():
            _drop()


def _drop() -> None:
    run([IPV6.iptables, "-w", "-P", "FORWARD", "DROP"])
