"""Learns from the kernel when the process of a container ends.

The engine reports an exit after it has taken the container's networks down: a third of a second later, seconds when it
is busy, and not at all while it hangs or is down.  All nodes would send connections to the container for so long.
"""

import os
import select
import threading
from collections.abc import Callable

import structlog
from swarm_api.runtime._restarts import start_thread

from swarm_worker import procfs
from swarm_worker.core.events import Container, ProcessEnded
from swarm_worker.libc import open_process

log = structlog.get_logger(__name__)


class ProcessWatch:
    """Calls a listener, on a thread of its own, when the process of a container ends. Thread-safe."""

    def __init__(self, listener: Callable[[ProcessEnded], None]) -> None:
        self._notify = listener
        self._lock = threading.Lock()
        self._watched: dict[int, ProcessEnded] = {}  # by the descriptor of the process
        self._poll = select.epoll()
        self._sees_containers = False  # not so for a worker in a PID namespace of its own
        self._closing = os.eventfd(0)
        self._poll.register(self._closing, select.EPOLLIN)
        start_thread("process watch", self._run)

    def add(self, container: Container) -> None:
        """Watch a container if it runs and its process can be seen from here; else only the engine reports its end."""
        event = ProcessEnded(container.task_id, container.id)
        with self._lock:
            if not container.pid or self._poll.closed or event in self._watched.values():
                return
            try:
                if procfs.is_in_container(container.pid, container.id):
                    self._sees_containers = True
                    process = open_process(container.pid)
                    self._watched[process] = event
                    self._poll.register(process, select.EPOLLIN)
            except (FileNotFoundError, ProcessLookupError):
                if self._sees_containers:  # it ended before the engine had said that it runs
                    self._notify(event)
            except OSError as error:
                log.debug("a container's process is not watched", task_id=container.task_id, error=str(error))

    def close(self) -> None:
        """Stop; the thread ends soon afterwards."""
        with self._lock:
            if not self._poll.closed:
                os.eventfd_write(self._closing, 1)

    def _run(self) -> None:
        while (ready := self._poll.poll(maxevents=1)[0][0]) != self._closing:
            with self._lock:
                event = self._watched.pop(ready)
                self._poll.unregister(ready)
                os.close(ready)
            self._notify(event)
        with self._lock:
            self._poll.close()
            for descriptor in (self._closing, *self._watched):
                os.close(descriptor)
