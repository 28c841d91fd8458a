"""Nodes, secrets, configs and the cluster as Swarm mode shows them."""

import base64

from swarm_api import defaults
from swarm_api.kinds import Stored
from swarm_api.objects_pb2 import Cluster, Config, Node, Secret
from swarm_api.specs_pb2 import ConfigSpec, NodeSpec, SecretSpec
from swarm_api.types_pb2 import NODE_AVAILABILITY_MAINTENANCE

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.service_spec import PLATFORM, RESOURCES
from swarm_manager.http.docker.translate.tables import (
    NAME_AND_LABELS,
    Child,
    Custom,
    Group,
    Nanoseconds,
    Table,
    Value,
    Word,
    show,
)
from swarm_manager.http.docker.translate.times import format_time


def _show_availability(spec: NodeSpec) -> str | None:
    return "pause" if spec.availability == NODE_AVAILABILITY_MAINTENANCE else Word("availability").show(spec)


def _read_availability(fields: Fields, name: str, spec: NodeSpec) -> None:
    if fields.text(name) != _show_availability(spec):
        Word("availability").read(fields, name, spec)


def _read_data(fields: Fields, name: str, spec: SecretSpec | ConfigSpec) -> None:
    spec.data = fields.binary(name)


def _read_templating(fields: Fields, name: str, spec: SecretSpec | ConfigSpec) -> None:
    if (driver := fields.child(name).text("Name")) not in ("", "golang"):
        raise BadRequestError(f"There is no template driver {driver[:40]!r}; use golang")
    spec.templating = bool(driver)


NODE_SPEC: Table = {
    **NAME_AND_LABELS,
    "Role": Word("role"),
    "Availability": Custom(_show_availability, _read_availability),
}
_DESCRIPTION: Table = {
    "Hostname": Value("hostname"),
    "Platform": Child("platform", PLATFORM, always=True),
    "Resources": Child("resources", RESOURCES, always=True),
    "Engine": Child("engine", {"EngineVersion": Value("version"), "Labels": Value("labels")}, always=True),
}
_MANAGER_STATUS: Table = {"Leader": Value("leader"), "Reachability": Word("reachability"), "Addr": Value("address")}
_NODE: Table = {
    "Spec": Child("spec", NODE_SPEC, always=True),
    "Description": Child("description", _DESCRIPTION, always=True),
    "Status": Child(
        "status", {"State": Word("state"), "Message": Value("message"), "Addr": Value("address")}, always=True
    ),
    "ManagerStatus": Child("manager_status", _MANAGER_STATUS),
}
DATA_SPEC: Table = {
    **NAME_AND_LABELS,
    "Data": Custom(lambda spec: base64.b64encode(spec.data).decode() or None, _read_data),
    "Templating": Custom(lambda spec: {"Name": "golang"} if spec.templating else None, _read_templating),
}
CLUSTER_SPEC: Table = {
    **NAME_AND_LABELS,
    "Orchestration": Group({"TaskHistoryRetentionLimit": Value("task_history_limit")}),
    "Dispatcher": Group({"HeartbeatPeriod": Nanoseconds("heartbeat_period")}),
    "CAConfig": Group({"NodeCertExpiry": Nanoseconds("certificate_validity")}),
    "EncryptionConfig": Group({"AutoLockManagers": Value("autolock", always=True)}),
}


def meta_json(stored: Stored) -> Json:
    """Return the fields that all objects of Swarm mode have."""
    return {
        "ID": stored.id,
        "Version": {"Index": stored.meta.version.index},
        "CreatedAt": format_time(stored.meta.created_at),
        "UpdatedAt": format_time(stored.meta.updated_at),
    }


def node_json(node: Node) -> Json:
    """Return a node, with the host name that constraints match."""
    shown = meta_json(node) | show(_NODE, node)
    shown["Description"]["Hostname"] = node.spec.hostname or node.accepted.hostname or node.description.hostname
    return shown


def data_json(stored: Secret | Config) -> Json:
    """Return a secret or a config."""
    return meta_json(stored) | {"Spec": show(DATA_SPEC, stored.spec)}


def cluster_json(cluster: Cluster) -> Json:
    """Return the cluster, without its join tokens."""
    spec = show(CLUSTER_SPEC, cluster.spec)
    spec.setdefault("Orchestration", {"TaskHistoryRetentionLimit": defaults.TASK_HISTORY_LIMIT})
    spec.setdefault("Dispatcher", {"HeartbeatPeriod": int(defaults.HEARTBEAT_PERIOD_S * 1e9)})
    spec.setdefault("CAConfig", {"NodeCertExpiry": int(defaults.CERTIFICATE_VALIDITY_S * 1e9)})
    return meta_json(cluster) | {
        "Spec": spec | {"Raft": {}, "TaskDefaults": {}},
        "TLSInfo": {"TrustRoot": cluster.root_ca.certificate_pem.decode()},
        "RootRotationInProgress": cluster.root_ca.HasField("rotation"),
        "DefaultAddrPool": list(cluster.spec.address_pools or defaults.ADDRESS_POOLS),
        "SubnetSize": cluster.spec.subnet_prefix_length or defaults.SUBNET_PREFIX_LENGTH,
        "DataPathPort": cluster.spec.vxlan_port or defaults.VXLAN_PORT,
    }
