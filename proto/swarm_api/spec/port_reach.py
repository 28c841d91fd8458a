"""Which ports of a spec are published, and which of them lead to a database."""

from collections.abc import Sequence

from swarm_api.addresses import join_address
from swarm_api.text.enums import label
from swarm_api.types_pb2 import EndpointSpec, PortConfig

#: The ports on which databases and caches usually listen.
DATABASE_PORTS = {
    1433: "SQL Server",
    1521: "Oracle",
    2379: "etcd",
    3306: "MySQL",
    5432: "PostgreSQL",
    5984: "CouchDB",
    6379: "Redis",
    7687: "Neo4j",
    9042: "Cassandra",
    9200: "Elasticsearch",
    9300: "Elasticsearch",
    11211: "Memcached",
    26257: "CockroachDB",
    27017: "MongoDB",
}


def ports_to_publish(endpoint: EndpointSpec) -> Sequence[PortConfig]:
    """Return the ports that nodes open. A service with only internal networks keeps its ports as mere information."""
    return () if endpoint.internal else endpoint.ports


def is_database_port(port: PortConfig) -> bool:
    """Say whether a fixed port of the nodes leads to a usual port of a database."""
    return bool(port.published_port) and port.target_port in DATABASE_PORTS


def port_with_address(port: PortConfig, address: str, *, as_flag: bool = False) -> str:
    """Return the port on this host address, as an item of `ports` or as the value of `--publish`."""
    protocol = label(PortConfig.Protocol, port.protocol)
    if not (port.publish_mode or port.local or port.name):
        suffix = f"/{protocol}" if port.protocol else ""
        return f"{join_address(address, port.published_port)}:{port.target_port}{suffix}"
    if not as_flag:
        return f"host_ip: {address}"
    fields = {
        "host_ip": address,
        "published": port.published_port,
        "target": port.target_port,
        "protocol": protocol if port.protocol else "",
        "mode": "host" if port.publish_mode else "",
        "local": label(PortConfig.Local, port.local) if port.local else "",
        "name": port.name,
    }
    return ",".join(f"{key}={value}" for key, value in fields.items() if value)
