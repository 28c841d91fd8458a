"""Published ports, as `--publish` and compose's `ports` write them."""

import ipaddress
import re

from swarm_api.addresses import LOOPBACK
from swarm_api.spec.port_reach import is_database_port
from swarm_api.syntax.csv_fields import parse_fields
from swarm_api.text.enums import from_label, parse_choice
from swarm_api.types_pb2 import PortConfig

_MAX_RANGE = 1024
_FIELDS = ("target", "published", "protocol", "mode", "name", "host_ip", "local")
_ALIASES = {"source": "published", "src": "published", "dst": "target", "destination": "target"}


def parse_publish(text: str) -> list[PortConfig]:
    """`8080:80`, `80`, `53:53/udp`, `8000-8002:80-82`, or `published=8080,target=80,protocol=tcp,mode=host`."""
    if "=" in text:
        return _long(text)
    return parse_short(text)


def is_any_address(host_ip: str) -> bool:
    """Whether it means all addresses of a node: 0.0.0.0 or [::]."""
    return ipaddress.ip_address(host_ip).is_unspecified


def parse_ingress_address(host_ip: str) -> str:
    """The host address of a port that every node publishes: "" for all, or 127.0.0.1 for programs on the nodes alone.

    Any other is refused: it belongs to one node, and a user who names it does not expect a port open to the world.
    """
    if not host_ip or is_any_address(host_ip):
        return ""
    if host_ip == LOOPBACK:
        return host_ip
    raise ValueError(
        f"every node answers on a published port, and {host_ip} is an address of one: remove it, or publish the port "
        f"with mode=host and host_ip={host_ip} on the task's node alone."
    )


def parse_short(text: str) -> list[PortConfig]:
    """The ports of `[HOST_IP:][PUBLISHED:]TARGET[/PROTOCOL]`."""
    host_ip, published_text, targets, protocol_text = split_short(text)
    protocol = parse_protocol(protocol_text)
    address = parse_ingress_address(host_ip)
    ports = [
        PortConfig(protocol=protocol, target_port=target, published_port=outer, host_ip=address)
        for outer, target in pair_ports(published_text, targets, text)
    ]
    return noting_any_address(ports, host_ip)


def noting_any_address(ports: list[PortConfig], host_ip: str) -> list[PortConfig]:
    """Return the ports, after noting in those of databases whether the user wrote 0.0.0.0 or [::].

    Other ports stay equal to those that name no address.
    """
    if host_ip and is_any_address(host_ip):
        for port in ports:
            port.any_address = is_database_port(port)
    return ports


def pair_ports(published_text: str, targets: list[int], whole: str) -> list[tuple[int, int]]:
    """Each published port with its target; 0: the cluster chooses it.

    A range is published to a range of the same length, or, as in Docker's services, each of its ports to one target.
    """
    if not published_text:  # a port 0 is for the long forms alone, as in Docker
        return [(0, target) for target in targets]
    published = parse_range(published_text, whole)
    if len(targets) == 1:
        return [(outer, targets[0]) for outer in published]
    if len(published) != len(targets):
        raise ValueError(f"In {whole!r} the two ranges differ in length.")
    return list(zip(published, targets, strict=True))


def split_short(text: str) -> tuple[str, str, list[int], str]:
    """The host address, published ports, targets and protocol of the short form; ValueError when it is none."""
    spec, slash, protocol = text.strip().partition("/")
    outer, _, target = spec.rpartition(":")
    host_ip, _, published = outer.rpartition(":")
    if host_ip:
        host_ip = host_ip.strip("[]")
        try:
            ipaddress.ip_address(host_ip)
        except ValueError:
            raise ValueError(f"{text!r} is not a port: {host_ip!r} is not an IP address.") from None
    return host_ip, published, parse_range(target, text), protocol.lower() if slash else "tcp"


def parse_range(text: str, whole: str) -> list[int]:
    """`80` or `8000-8010` as a list of ports."""
    match = re.fullmatch(r"(\d{1,5})(?:-(\d{1,5}))?", text.strip())
    if match is None:
        raise ValueError(f"{whole!r} is not a port: write TARGET, PUBLISHED:TARGET or PUBLISHED:TARGET/udp.")
    first, last = int(match.group(1)), int(match.group(2) or match.group(1))
    if not 0 < first <= last < 65536:
        raise ValueError(f"{whole!r} is not a port: ports are 1 to 65535, and a range goes upwards.")
    if last - first >= _MAX_RANGE:
        raise ValueError(f"{whole!r} names more than {_MAX_RANGE} ports; use the network 'host' for so many.")
    return list(range(first, last + 1))


def parse_protocol(text: str) -> PortConfig.Protocol.ValueType:
    """`tcp`, `udp` or `sctp`."""
    if text.lower() not in ("tcp", "udp", "sctp"):
        raise ValueError(f"{text!r} is not a port protocol: use tcp, udp or sctp.")
    return from_label(PortConfig.Protocol, text)


def parse_publish_mode(text: str) -> PortConfig.PublishMode.ValueType:
    """`ingress` (every node answers) or `host` (the task's node answers)."""
    if text.lower() not in ("ingress", "host"):
        raise ValueError(f"{text!r} is not a publish mode: use ingress or host.")
    return from_label(PortConfig.PublishMode, text)


def parse_local(text: str) -> PortConfig.Local.ValueType:
    """`only`, `prefer` or `off`: whether a node forwards connections to its own tasks."""
    return parse_choice(PortConfig.Local, text, "value of local")


def _long(text: str) -> list[PortConfig]:
    fields = parse_fields(text, "--publish", _FIELDS, _ALIASES)
    if "target" not in fields:
        raise ValueError(f"{text!r} lacks target=PORT, the port in the container.")
    mode = parse_publish_mode(fields.get("mode", "ingress"))
    host_ip = _address(text, fields.get("host_ip", ""))
    if mode == PortConfig.PUBLISH_MODE_INGRESS:
        host_ip = parse_ingress_address(host_ip)
    targets, published = parse_range(fields["target"], text), fields.get("published", "")
    ports = [
        PortConfig(
            name=fields.get("name", ""),
            protocol=parse_protocol(fields.get("protocol", "tcp")),
            target_port=target,
            published_port=outer,
            publish_mode=mode,
            host_ip=host_ip,
            local=parse_local(fields.get("local", "off")),
        )
        for outer, target in pair_ports("" if published == "0" else published, targets, text)
    ]
    return noting_any_address(ports, fields.get("host_ip", ""))


def _address(text: str, host_ip: str) -> str:
    """The host address to bind; "" for all addresses."""
    if not host_ip:
        return ""
    try:
        return "" if is_any_address(host_ip) else str(ipaddress.ip_address(host_ip))
    except ValueError:
        raise ValueError(f"{text!r} is not a port: {host_ip!r} is not an IP address.") from None
