"""The kernel's interfaces, addresses and routes: the only module that imports pyroute2."""

import contextlib
import errno
import socket
from collections.abc import Iterator

from pyroute2.iproute import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from swarm_worker.net.errors import KernelError

__all__ = ["IPRoute", "NetlinkError", "exists", "ignoring_not_found", "kernel_errors"]

_NOT_FOUND = (errno.ENOENT, errno.ENODEV, errno.EADDRNOTAVAIL, errno.ESRCH)


def exists(interface: str) -> bool:
    """Whether the node has this interface. (Decoding a netlink message in Python would take 1 ms.)"""
    with contextlib.suppress(OSError):
        return socket.if_nametoindex(interface) > 0
    return False


@contextlib.contextmanager
def kernel_errors(purpose: str) -> Iterator[None]:
    """Raise KernelError, with one sentence, for the kernel's errors."""
    try:
        yield
    except NetlinkError as error:
        reason = error.args[1] if len(error.args) > 1 else error
        raise KernelError(f"The kernel refused to {purpose}: {reason}.") from error
    except OSError as error:
        raise KernelError(f"Could not {purpose}: {error}.") from error


@contextlib.contextmanager
def ignoring_not_found() -> Iterator[None]:
    """Delete what may be gone already."""
    try:
        yield
    except NetlinkError as error:
        if error.code not in _NOT_FOUND:
            raise
