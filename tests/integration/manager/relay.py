"""An address of a manager that a test can switch on and off, or silence as a power loss does."""

import contextlib
import socket
import socketserver
import threading

from swarm_api.addresses import split_address

from tests.ports import free_port


class Relay(socketserver.ThreadingTCPServer):
    """Carries connections from `address` to a manager while it is on."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, target: str, *, is_on: bool = True) -> None:
        port = free_port()
        super().__init__(("127.0.0.1", port), socketserver.BaseRequestHandler)
        self.address = f"127.0.0.1:{port}"
        self.is_on = is_on
        self.is_silent = False
        self._target = split_address(target)
        self._sockets: list[socket.socket] = []
        self._closed = threading.Event()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def switch_off(self) -> None:
        """End all connections, and close new ones at once."""
        self.is_on = False
        for connection in self._sockets:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def finish_request(self, request: socket.socket, _: object) -> None:  # type: ignore[override]  # only TCP
        self._sockets.append(request)
        if not self.is_on:
            return
        with socket.create_connection(self._target) as manager:
            threading.Thread(target=self._carry, args=(manager, request), daemon=True).start()
            self._carry(request, manager)

    def server_close(self) -> None:
        self._closed.set()
        self.switch_off()
        self.shutdown()
        super().server_close()

    def _carry(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while (data := source.recv(65536)) and not self.is_silent:
                target.sendall(data)
        if self.is_silent:
            self._closed.wait()
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)
