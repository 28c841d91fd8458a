"""How a running HAProxy gets from one plan to the next: by commands on its admin socket, or by a reload."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from swarm_worker.core.proxy.plan import CERTIFICATE_LIST, Plan, Server

_MAX_COMMAND_BYTES = 15_000  # a command must fit into one of HAProxy's buffers


@dataclass(frozen=True)
class Command:
    """A command for the admin socket. Send it with a newline."""

    text: str = field(repr=False)  # after its first line there may be a private key
    answers: tuple[str, ...] = ()  # a good answer contains one of these; none: a good answer is empty

    def succeeded(self, answer: str) -> bool:
        """Tell whether HAProxy's answer means that the command's aim is reached."""
        return any(part in answer for part in self.answers) if self.answers else not answer.strip()


def commands_between(old: Plan, new: Plan) -> list[Command] | None:
    """Return the commands that turn one plan into the other, or None if that takes a reload."""
    # Changing a certificate's hosts by commands would leave them without one for a moment.
    hosts_differ = any(old.certificates.get(file, hosts) != hosts for file, hosts in new.certificates.items())
    if old.structure != new.structure or hosts_differ:
        return None
    commands = [*server_commands(old, new), *_certificate_commands(old, new)]
    return None if any(len(command.text) > _MAX_COMMAND_BYTES for command in commands) else commands


def server_commands(old: Plan, new: Plan) -> list[Command]:
    """Return the commands that give the old plan's backends the new plan's servers. Additions come first."""
    commands: list[Command] = []
    for backend, before in old.servers.items():
        after = new.servers.get(backend, {})
        for name, server in after.items():
            if server != before.get(name):
                commands += set_server_commands(backend, name, server, is_sticky=backend in old.sticky_backends)
        # HAProxy deletes no server that has requests, so `sweep` does that later.
        commands += (Command(f"disable server {backend}/{name}") for name in sorted(before.keys() - after.keys()))
    return commands


def set_server_commands(backend: str, name: str, server: Server, *, is_sticky: bool) -> Iterator[Command]:
    """Add or change a server. One that has left the plan may still exist, with other settings, when it returns."""
    host, _, port = server.address.rpartition(":")
    yield Command(f"add server {backend}/{name} {server.settings}", ("New server registered", "lready exists"))
    yield Command(f"set server {backend}/{name} addr {host.strip('[]')} port {port}", ("change",))
    yield Command(f"set server {backend}/{name} weight {server.weight}")
    if is_sticky:
        yield Command(f"enable dynamic-cookie backend {backend}")
    yield Command(f"enable server {backend}/{name}")


def _certificate_commands(old: Plan, new: Plan) -> Iterator[Command]:
    directory = re.sub(r"[\\ ;]", r"\\\g<0>", new.directory)
    listing = f"{directory}/{CERTIFICATE_LIST}"
    for file, hosts in new.certificates.items():
        is_new = file not in old.certificates
        if is_new:
            yield Command(f"new ssl cert {directory}/{file}", ("New empty certificate store",))
        if new.files[file] != old.files.get(file):
            pem = new.files[file].decode()
            yield Command(f"set ssl cert {directory}/{file} <<\n{pem}", ("Transaction created", "Transaction updated"))
            yield Command(f"commit ssl cert {directory}/{file}", ("Success!",))
        if is_new:
            yield Command(f"add ssl crt-list {listing} <<\n{file} {' '.join(hosts)}\n", ("Success!",))
    for file in sorted(old.certificates.keys() - new.certificates.keys()):
        yield Command(f"del ssl crt-list {listing} {directory}/{file}", ("deleted in crtlist",))
        yield Command(f"del ssl cert {directory}/{file}", ("deleted!",))
