"""Publishes the cluster's ports on this computer.

A container's ports are fixed, so each port has a small container of its own, a forwarder. Ports come and go without
cutting the connections of others.
"""

import fcntl
from collections.abc import Collection, Iterable
from functools import cache

from swarm_api.addresses import join_address
from swarm_api.client._polling import poll
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.defaults import WEB_PORT
from swarm_api.objects_pb2 import Service
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.spec.routing_config import with_default_ports
from swarm_api.specs_pb2 import ClusterSpec
from swarm_api.text.enums import label
from swarm_api.types_pb2 import PortConfig

from swarm_cli.errors import CliError
from swarm_cli.local_cluster import CONTEXT, nodes, own_context
from swarm_cli.local_cluster.engine import Engine
from swarm_cli.local_cluster.plan import LABEL, LOOPBACK, NETWORK, forwarder_settings, is_forwardable, local_ports_for
from swarm_cli.render.output import warn

MAX_PORTS = 50
_ALLOCATION_WAIT_S = 2.0
_RUN_HAPROXY = 'printf %s "$0" >/forwarder.cfg; exec haproxy -db -f /forwarder.cfg'
_AWAIT_HAPROXY = "until ss -Hltn src 0.0.0.0 | grep -q .; do sleep 0.05; done"
_AWAIT_PORT = (
    'for try in {1..50}; do for node; do timeout 1 bash -c ": </dev/tcp/$node/$0" && exit; done; sleep .1; done'
)
_warn_once = cache(warn)  # a command may publish several times


def publish_or_warn() -> dict[int, int]:
    """`publish` with the cluster's own context, because the user of the command may not see all services."""
    record = own_context.record()
    assert record is not None
    try:
        with Client.connect(own_context.context().managers, context=CONTEXT) as client:
            return publish(Engine(record.engine), client)
    except (CliError, ClientError) as error:  # the command itself has done its work
        _warn_once(f"The ports may not answer on this computer. {error} 'swarm-cli cluster local up' tries again.")
        return {}


def publish(engine: Engine, client: Client) -> dict[int, int]:
    """Have a forwarder for each port that the cluster publishes, and no other. Return the local port of each."""
    with (own_context.context().folder / "ports.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        spec = client.cluster().spec
        of_services = _service_ports(client)
        routing = with_default_ports(spec.routing)
        of_routes = {"http_port": routing.http_port, "https_port": routing.https_port}
        if not client.routes.list().routes:
            of_routes = {}
        web_port = (spec.web.port or WEB_PORT) if spec.web.enabled else 0
        wanted = {web_port, spec.docker_port, *of_routes.values(), *of_services} - {0}
        on_loopback = {number for number, port in of_services.items() if port.host_ip == LOOPBACK}
        forwarders = _Forwarders(engine, wanted, on_loopback)
        for setting, port in of_routes.items():
            if port not in of_services:
                _publish_route_port(client, forwarders, setting, port)
        for port in sorted(forwarders.wanted - forwarders.local.keys()):
            if (local := forwarders.add(port)) != port:
                warn(f"Port {port} of this computer is taken, so that port of the cluster is at {LOOPBACK}:{local}.")
        if web_port:
            _name_web_page(client, spec, f"https://localhost:{forwarders.local[web_port]}")
        return forwarders.local


def sort_ports(ports: Iterable[PortConfig]) -> tuple[dict[int, PortConfig], list[str]]:
    """Return the ports that get a forwarder, by their numbers, and the names of the others."""
    passed, others = dict[int, PortConfig](), list[str]()
    for port in sorted((port for port in ports if port.published_port), key=lambda port: port.published_port):
        number = port.published_port
        has_room = number in passed or len(passed) < MAX_PORTS
        if is_forwardable(port) and has_room:
            passed.setdefault(number, port)
        else:
            name = join_address(port.host_ip, number) if port.host_ip else number
            others.append(f"{name}/{label(PortConfig.Protocol, port.protocol)}")
    return passed, list(dict.fromkeys(others))


def _service_ports(client: Client) -> dict[int, PortConfig]:
    for listed in poll(client.services.list, _ALLOCATION_WAIT_S, interval_s=0.05):
        services = [service for service in listed if not service.pending_delete]
        if not any(map(_awaits_number, services)):
            break
    ports: list[PortConfig] = []
    for service in services:
        ports += [*ports_to_publish(service.spec.endpoint), *service.endpoint.ports, *service.retiring.ports]
        if any(_is_chosen_by_node(port) for port in service.spec.endpoint.ports):
            ports += [found.port for found in client.services.ports(service.id)]
    passed, others = sort_ports(ports)
    if others:
        some = ", ".join(others[:5]) + (", ..." if others[5:] else "")
        _warn_once(
            f"These ports answer only inside the cluster: {some}. This computer gets up to {MAX_PORTS} ports, if they "
            f"are TCP and name no address but {LOOPBACK}. On single nodes, a database's port needs 0.0.0.0."
        )
    return passed


def _is_chosen_by_node(port: PortConfig) -> bool:
    return not port.published_port and port.publish_mode == PortConfig.PUBLISH_MODE_HOST


def _awaits_number(service: Service) -> bool:
    numbered = {port.target_port for port in service.endpoint.ports if port.published_port}
    asked = ports_to_publish(service.spec.endpoint)
    unnumbered = (port for port in asked if not (port.published_port or _is_chosen_by_node(port)))
    return any(port.target_port not in numbered for port in unnumbered)


def _publish_route_port(client: Client, forwarders: "_Forwarders", setting: str, port: int) -> None:
    """If the port is taken, the cluster's setting moves too, so that its URLs and redirects name the local port."""
    if port in forwarders.local:
        return
    local = forwarders.add(port, moves=True)
    if local != port:
        client.edit_cluster(lambda spec: setattr(spec.routing, setting, local))
        warn(f"Port {port} of this computer is taken, so the cluster serves routes on port {local} instead.")
        forwarders.await_nodes(local)


def _name_web_page(client: Client, spec: ClusterSpec, url: str) -> None:
    def name_it(changed: ClusterSpec) -> None:
        changed.web.public_urls[:] = [url]

    named = list(spec.web.public_urls)
    if named != [url] and all(one.startswith("https://localhost:") for one in named):
        client.edit_cluster(name_it)


class _Forwarders:
    """The forwarders that run and are wanted. The others are removed at once."""

    def __init__(self, engine: Engine, wanted: Collection[int], on_loopback: Collection[int]) -> None:
        image, addresses = nodes.image_in_use(engine), nodes.known_addresses(engine)
        if image is None or addresses is None:
            raise CliError("Docker has no node of a local cluster.")
        self._engine, self._image, self._nodes = engine, image, list(addresses.nodes.values())
        self.wanted, self._on_loopback = set(wanted), on_loopback
        self.local: dict[int, int] = {}  # by the cluster's port
        fields = (".ID", ".State", *(f'.Label "{LABEL}.{name}"' for name in ("relayed", "port", "local-port")))
        for container, state, relayed, port, local in engine.listed("container", *fields, kind="forwarder"):
            if state == "running" and int(port) in wanted and relayed == str(int(port) in on_loopback):
                self.local[int(port)] = int(local)
            else:
                engine.run("rm", "--force", container)

    def add(self, port: int, *, moves: bool = False) -> int:
        """Start a forwarder and return its local port. With `moves`, it leads to the same port of the nodes."""
        is_relayed = port in self._on_loopback

        def arguments(local: int) -> list[str]:
            target = local if moves else port
            labels = [f"{LABEL}=forwarder", f"{LABEL}.port={target}", f"{LABEL}.local-port={local}"]
            labels.append(f"{LABEL}.relayed={is_relayed}")
            words = [f"--name={_name(target)}", f"--publish={LOOPBACK}:{local}:{target}"]
            words += [f"--label={one}" for one in labels]
            settings = forwarder_settings(target, self._nodes, to_loopback=is_relayed)
            return [*words, self._image, "sh", "-c", _RUN_HAPROXY, settings]

        local = self._engine.start_on_free_port(local_ports_for(port, self.wanted), arguments)
        target = local if moves else port
        self.wanted = self.wanted - {port} | {target}
        self.local[target] = local
        self._engine.run("exec", _name(target), "timeout", "30", "sh", "-c", _AWAIT_HAPROXY)
        return local

    def await_nodes(self, port: int) -> None:
        """Give the nodes some seconds to listen on a port."""
        self._engine.run("exec", _name(port), "bash", "-c", _AWAIT_PORT, str(port), *self._nodes)


def _name(port: int) -> str:
    return f"{NETWORK}-port-{port}"
