"""Makes the image, network, volumes and containers of the nodes, joins them, and removes all of it."""

import hashlib
import io
import json
import tarfile
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Network
from pathlib import Path
from typing import TypeVar

from swarm_api.client.access import Credentials
from swarm_api.defaults import API_PORT, NO_BRIDGE_RULES_MARK, STATE_DIR

from swarm_cli.errors import CliError
from swarm_cli.local.contexts import FILES
from swarm_cli.local_cluster.engine import DockerError, Engine
from swarm_cli.local_cluster.plan import (
    LABEL,
    LOOPBACK,
    NETWORK,
    NODES,
    Addresses,
    container_of,
    for_nodes,
    local_ports_for,
    relay_settings,
    volumes_of,
)
from swarm_cli.render.machine_progress import MachineProgress
from swarm_cli.render.output import warn

_Result = TypeVar("_Result")
DOCKERFILE = Path(__file__).with_name("Dockerfile")
_MTU = "com.docker.network.driver.mtu"
_SUBNETS = "{{range .IPAM.Config}}{{.Subnet}} {{end}}"
_IS_MEMBER = f"[ -e {STATE_DIR}/node/node.json ]"
_AWAIT_DAEMON = "timeout 300 sh -c 'until [ -S /run/raftswarm/node.sock ]; do sleep 0.1; done'"
_NEW_CONTEXT = """export XDG_CONFIG_HOME=$(mktemp -d -p /run); trap 'rm -r $XDG_CONFIG_HOME' EXIT
swarm-cli context create local >&2 && swarm-cli context export local -"""
_LOADER = "raftswarm-modules"
# Docker 27.3 and later do not load br_netfilter, and containers lack the machine's modules. The kernel loads it when
# asked for an interface of that name. It then filters all bridges, and Docker's rules would cut off virtual machines.
_LOAD_BRIDGE_FILTER = """if [ ! -d /proc/sys/net/bridge ]; then
    python3 -c 'import socket; socket.if_nametoindex("br_netfilter")' 2>/dev/null
    for setting in /proc/sys/net/bridge/bridge-nf-call-*; do echo 0 >"$setting"; done
fi
touch /run/tried; exec sleep infinity"""
_AWAIT_LOADER = "timeout 300 sh -c 'until [ -e /run/tried ]; do sleep 0.1; done'"
_REMOVAL_TRIES = 10  # after Ctrl-C, the engine may still be ending a build
_LITTLE_DISK_GIB = 5
_FULL_DISK = 0.9  # nodes report a problem from here on


def image_in_use(engine: Engine) -> str | None:
    """Return the image of the nodes that exist."""
    return next((image for (image,) in engine.listed("container", ".Image", kind="node")), None)


def provide_image(engine: Engine, architecture: str, package: bytes, proxies: Mapping[str, str]) -> str:
    """Return the nodes' image with this Debian package, which is built unless the engine has it."""
    files = {file.name: file.read_bytes() for file in (DOCKERFILE, DOCKERFILE.with_name("boot.sh"))}
    files["raftswarm.deb"] = package
    image = f"raftswarm-node:{hashlib.sha256(b''.join(files.values())).hexdigest()[:16]}"
    if engine.run("image", "ls", "--quiet", image):
        return image
    with tarfile.open(fileobj=(context := io.BytesIO()), mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    flags = [f"--tag={image}", f"--platform=linux/{architecture}", "--force-rm"]
    flags += [f"--build-arg={name}" for name in proxies]
    with MachineProgress({"image": 1}) as progress, progress.step("image", "download Debian and Docker, once"):
        engine.run("build", *flags, "-", data=context.getvalue(), variables=proxies)
    return image


def known_addresses(engine: Engine) -> Addresses | None:
    """Return the addresses that the nodes' data belong to. They are on the volumes, which outlast a network."""
    subnets = engine.listed("volume", f'.Label "{LABEL}.subnet"')
    return next((Addresses(IPv4Network(subnet)) for (subnet,) in subnets), None)


def provide_network(engine: Engine) -> Addresses:
    """Create the volumes and the network, where they are missing."""
    addresses = known_addresses(engine) or Addresses(_free_subnet(engine))
    names = {name for node in NODES for name in volumes_of(node)}
    missing = names - {name for (name,) in engine.listed("volume", ".Name")}
    if foreign := sorted(missing.intersection(engine.run("volume", "ls", "--quiet").split())):
        raise CliError(f"Docker has a volume {foreign[0]} that is not of a local cluster; remove it, if you can.")
    for name in missing:
        engine.run("volume", "create", f"--label={LABEL}=data", f"--label={LABEL}.subnet={addresses.subnet}", name)
    if not engine.listed("network", ".ID", kind="nodes"):
        _refuse_taken_subnet(engine, addresses.subnet)
        flags = [f"--subnet={addresses.network}", f"--ip-range={addresses.for_forwarders}"]
        flags += [f"--gateway={addresses.network[1]}", f"--label={LABEL}=nodes", f"--opt={_MTU}={_mtu(engine)}"]
        engine.run("network", "create", *flags, NETWORK)
    return addresses


def _refuse_taken_subnet(engine: Engine, subnet: IPv4Network) -> None:
    """Raise CliError if Docker has given the subnet away, as it may after `docker system prune`."""
    networks = engine.run("network", "ls", "--quiet").split()
    for line in engine.run("network", "inspect", f"--format={{{{.Name}}}} {_SUBNETS}", *networks).splitlines():
        name, *subnets = line.split()
        if any(subnet.overlaps(IPv4Network(other, strict=False)) for other in subnets if ":" not in other):
            raise CliError(
                f"Docker has given the nodes' addresses ({subnet}) to the network {name}; remove it with "
                f"'docker network rm {name}', or delete the cluster with 'swarm-cli cluster local down'."
            )


def _free_subnet(engine: Engine) -> IPv4Network:
    """Let Docker choose: it knows its pools and the routes. Fixed addresses then need a subnet that we name."""
    left = [network for (network,) in engine.listed("network", ".ID", kind="probe")]
    probe = left[0] if left else engine.run("network", "create", f"--label={LABEL}=probe", f"{NETWORK}-probe")
    subnets = engine.run("network", "inspect", f"--format={_SUBNETS}", probe).split()
    engine.run("network", "rm", probe)
    return IPv4Network(next(subnet for subnet in subnets if ":" not in subnet))


def _mtu(engine: Engine) -> str:
    try:
        return engine.run("network", "inspect", f'--format={{{{index .Options "{_MTU}"}}}}', "bridge") or "1500"
    except DockerError:  # the engine has no default bridge
        return "1500"


class Nodes:
    """The three containers."""

    def __init__(self, engine: Engine, image: str, addresses: Addresses, proxies: Mapping[str, str]) -> None:
        self._engine, self._image, self._addresses = engine, image, addresses
        self._variables = for_nodes(proxies, addresses)
        self._first = next(iter(NODES))

    def bring_up(self) -> tuple[str, ...]:
        """Start and join the nodes, as far as that is not done. Return the local addresses of their managers."""
        self._load_modules()
        with MachineProgress(dict.fromkeys(NODES, 2)) as progress:
            existing = dict(self._engine.listed("container", ".Names", ".State", kind="node"))
            members = _on_each(progress, "start", lambda node: self._start(node, existing.get(container_of(node))))
            self._first = next((node for node in NODES if members[node]), self._first)
            with progress.step(self._first, "form the cluster"):
                # No traffic between these nodes leaves the computer.
                self._become_member(self._first, "init --name local --overlay-encryption off")
                is_complete = all(members.values())
                token = "" if is_complete else self.shell("swarm-cli join-token -q manager")
            join = f"join --token-file - {self._addresses.nodes[self._first]}"
            _on_each(progress, "join", lambda node: self._become_member(node, join, token), but=self._first)
        return tuple(self._engine.run("port", container_of(node), f"{API_PORT}/tcp").split()[0] for node in NODES)

    def new_credentials(self) -> Credentials:
        exported = json.loads(self.shell(_NEW_CONTEXT))
        return Credentials(*(exported[name].encode() for name in FILES))

    def warn_of_full_disk(self) -> None:
        free, total, size_bytes = map(int, self.shell("stat -f -c '%a %b %S' /var/lib/docker").split())
        free_gib = free * size_bytes / 2**30
        if free_gib < _LITTLE_DISK_GIB or free < total * (1 - _FULL_DISK):
            warn(
                f"Docker's disk has {free_gib:.0f} GiB free ({free / total:.0%}), and each node keeps its own images "
                "on it; 'docker system df' shows what fills it."
            )

    def warn_of_missing_bridge_rules(self) -> None:
        if self.shell(f"if [ -e {NO_BRIDGE_RULES_MARK} ]; then echo missing; fi"):
            warn(
                "Docker's kernel has no nftables for bridges. So that no task can pose as another, tasks go without "
                "NET_RAW; a service that needs it for ping or tcpdump says 'cap_add: [NET_RAW]'."
            )

    def shell(self, script: str, node: str = "", data: str = "") -> str:
        """Return what a script prints on a node; by default on one that is a member."""
        return self._engine.run("exec", "-i", container_of(node or self._first), "sh", "-c", script, data=data.encode())

    def _load_modules(self) -> None:
        """Start a container in the machine's own network. It stays, so that it runs again after a reboot."""
        if not self._engine.listed("container", ".ID", kind="modules"):
            words = [f"--name={_LOADER}", f"--label={LABEL}=modules", "--init", "--restart=unless-stopped"]
            words += ["--privileged", "--userns=host", "--network=host", "--tmpfs=/run", "--pull=never"]
            self._engine.run("create", *words, self._image, "sh", "-c", _LOAD_BRIDGE_FILTER)
        self._engine.run("start", _LOADER)
        self._engine.run("exec", _LOADER, "sh", "-c", _AWAIT_LOADER)

    def _start(self, node: str, state: str | None) -> bool:
        """Return whether it is a member."""
        name = container_of(node)
        if state != "running":
            if state:  # its port or its network may be gone, and its data are in volumes
                self._engine.run("rm", "--force", name)
            self._create(node)
        try:
            return bool(self.shell(f"{_AWAIT_DAEMON} && if {_IS_MEMBER}; then echo member; fi", node))
        except DockerError as error:
            raise CliError(f"The node {node} does not start; 'docker logs {name}' says why.") from error

    def _create(self, node: str) -> None:
        name = container_of(node)
        words = [f"--name={name}", f"--hostname={node}", f"--network-alias={node}", f"--label={LABEL}=node"]
        words += ["--privileged", "--userns=host", "--cgroupns=private", "--tmpfs=/run:exec"]
        words += [f"--volume={volume}:{folder}" for volume, folder in volumes_of(node).items()]
        words += [f"--ip={self._addresses.nodes[node]}", self._image, "sh", "/boot.sh", self._addresses.inner_bridge]
        words.append(relay_settings(self._addresses))
        port = self._engine.start_on_free_port(
            local_ports_for(NODES[node]),
            lambda local: [f"--publish={LOOPBACK}:{local}:{API_PORT}", *words],
            self._variables,
        )
        if port != NODES[node]:
            warn(f"Port {NODES[node]} of this computer is taken, so the manager of {node} is at port {port}.")

    def _become_member(self, node: str, command: str, token: str = "") -> None:
        # After Ctrl-C, the command of the last run goes on in the node. The lock waits for it.
        # What the kernel lacks is reported when the nodes are asked whether they are ready.
        line = f"swarm-cli {command} --ignore-check modules --advertise-address {self._addresses.nodes[node]}"
        self.shell(f"exec 9>/run/joining; flock 9; {_IS_MEMBER} || {line} >/dev/null", node, token)


def _on_each(
    progress: MachineProgress, title: str, work: Callable[[str], _Result], but: str = ""
) -> dict[str, _Result]:
    def step(node: str) -> _Result:
        with progress.step(node, title):
            return work(node)

    nodes = [node for node in NODES if node != but]
    with ThreadPoolExecutor() as pool:
        return dict(zip(nodes, pool.map(step, nodes), strict=True))


def remove_all(engine: Engine) -> bool:
    """Remove whatever has the label. Return whether there was anything."""
    was_there = False
    for noun, field in (("container", ".ID"), ("volume", ".Name"), ("network", ".ID"), ("image", ".ID")):
        for tries_left in reversed(range(_REMOVAL_TRIES)):
            if not (found := {name for (name,) in engine.listed(noun, field)}):
                break
            was_there = True
            try:
                engine.run(noun, "rm", *([] if noun == "network" else ["--force"]), *found)
            except DockerError:
                if not tries_left:
                    raise
                time.sleep(1)
    return was_there
