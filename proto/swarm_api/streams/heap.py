"""Keeps the allocator from returning the buffers of a stream to the kernel after each message."""

from functools import cache

_BLOCK_BYTES = 8 * 1024 * 1024


@cache
def reuse_large_buffers() -> None:
    """From now on, let up to 16 MiB of a heap stay with this process when they are freed.

    gRPC and protobuf copy each message several times.  glibc would map new pages for these copies, and the page faults
    would cost as much as all other work of a stream.  It raises its thresholds when it sees a larger block freed (see
    M_MMAP_THRESHOLD in mallopt(3)).  The block is never written, so it takes no memory.
    """
    bytes(_BLOCK_BYTES)
