"""The exceptions of the node's networking. The text is one sentence: what failed, why, what to do.

    NetworkError        itself: the node lacks what a network needs, such as an interface or a large enough MTU
        DriverError     the engine could not create, list or remove a network (raised by the NetworkDriver)
        KernelError     the kernel refused a device, an entry or a setting
        CommandError    nft, iptables, modprobe, wg or wireguard-go failed or is missing
        KeyFileError    the key for encrypted networks cannot be read, or is not the one that other nodes know
        ResolverError   the resolver process could not be started or does not answer

They never leave NodeNetwork: apply() turns each into a Problem and continues.
"""

from dataclasses import dataclass


class NetworkError(Exception):
    """Part of the node's networking could not be applied."""


class DriverError(NetworkError):
    """The engine refused, or did not answer."""


class KernelError(NetworkError):
    """The kernel refused."""


class CommandError(NetworkError):
    """A system command failed."""

    def __init__(self, text: str = "", stderr: str = "") -> None:
        super().__init__(text)
        self.stderr = stderr


class KeyFileError(NetworkError):
    """This node's key for encrypted networks is missing or damaged, or not the one that the others know."""


class ResolverError(NetworkError):
    """The resolver process does not run or does not answer."""


@dataclass(frozen=True)
class Problem:
    """Why part of the node's networking is not as assigned: one sentence for people."""

    message: str
    network_id: str = ""  # empty when it concerns more than one network

    def __str__(self) -> str:
        return self.message
