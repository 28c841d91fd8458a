"""`swarm-manager init`: a new cluster, whose first manager is this machine.

No manager runs yet. The identity goes to `<state>/node`, new keys for the Raft data to `<state>/manager/keys`, and the
first change set (the cluster object with its CA and tokens, and this node) to a file, which the first `run` commits to
Raft and removes. With autolock, too, the keys are stored in the clear until then: that run wraps them and adds one.
"""

import contextlib
import shutil
from datetime import timedelta

from swarm_api import defaults, ids
from swarm_api.addresses import is_ipv6, raft_address, split_address
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import InitRequest, InitResponse, OverlayEncryption
from swarm_api.objects_pb2 import Cluster, Node, ObjectKind
from swarm_api.releases import RELEASE
from swarm_api.security.identity import ROLE_MANAGER, NodeCredentials, utc_now
from swarm_api.spec.validation import problems
from swarm_api.specs_pb2 import WebConfig
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import NodeRole

from swarm_manager.ca import pki, printed_tokens, rotation
from swarm_manager.ca.identity_key import IdentityKey
from swarm_manager.ca.issue import manager_credentials, remember
from swarm_manager.ca.unlock_key import new_unlock_key
from swarm_manager.ca.user_certificates import INITIAL_USER, new_admin
from swarm_manager.config import Settings, check_advertised_address, check_listen_address
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.allocate.allocator import new_ingress_network
from swarm_manager.core.port_ledger import FOR_WEB_PAGE, cluster_ports
from swarm_manager.core.state.codec import schema_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import StartError
from swarm_manager.membership.members_file import InitialMembers, save_members
from swarm_manager.raft.config import Member
from swarm_manager.raft.errors import RaftError
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.store.bootstrap_entry import BootstrapFile
from swarm_manager.store.change_sets import change_set

_FLAGS = {  # of `swarm-cli init`, by the settings that they are for
    "address_pools": "--address-pool",
    "subnet_prefix_length": "--subnet-prefix-length",
    "vxlan_port": "--vxlan-port",
}


def init(settings: Settings, request: InitRequest) -> InitResponse:
    """Make a cluster below the state directory; fields left empty have their defaults.

    StartError, with nothing changed: the request cannot be, or this machine is a node already.
    """
    address, listen_address = request.advertise_address, request.listen_address or settings.listen_address
    check_advertised_address(address)
    if listen_address:
        check_listen_address(listen_address)
    cluster = Cluster(id=ids.new_id(), version=str(RELEASE))
    _set_spec(cluster, request)
    refuse_node(settings)
    rotation.install(cluster.root_ca, pki.create_ca(cluster.id, utc_now()))
    printed_tokens.renew(cluster.root_ca, utc_now())
    cluster.unlock_key = new_unlock_key() if request.autolock else ""
    node = Node(id=ids.new_id(), role=NodeRole.NODE_ROLE_MANAGER, manager_address=address)
    node.spec.role = NodeRole.NODE_ROLE_MANAGER
    node.spec.availability = request.availability
    _check_web_port(cluster, node)
    file = NodeFile(node.id, cluster.id, ROLE_MANAGER, address, listen_address, (address,), request.data_path_address)
    credentials = sole_manager_credentials(file, cluster)
    remember(node, credentials.certificate_pem)
    try:
        settings.remove_leftovers()
        shutil.rmtree(settings.kept_logs_dir, ignore_errors=True)  # they are another cluster's
        cluster.manager_keys[node.id] = IdentityKey(settings.identity_key_file).public
        with contextlib.closing(KeyFile(LocalDisk(settings.key_dir))) as key_file:
            BootstrapFile(settings.bootstrap_file, key_file.create()).save(
                _bootstrap_entry(cluster, node, ipv6=request.ipv6 or is_ipv6(split_address(address)[0]))
            )
        save_sole_manager(settings, file, credentials)
        file.save(settings.node_dir)
    except RaftError as error:
        raise StartError(str(error)) from error
    except OSError as error:
        raise StartError(f"{settings.state_dir} cannot be written: {error.strerror or error}") from error
    return InitResponse(
        node_id=node.id,
        cluster_id=cluster.id,
        worker_token=cluster.root_ca.join_tokens.worker,
        manager_token=cluster.root_ca.join_tokens.manager,
        tokens_end_at=cluster.root_ca.join_tokens.ends_at,
        unlock_key=cluster.unlock_key,
    )


def refuse_node(settings: Settings) -> None:
    """Raise StartError when this machine is a node, or has a manager's data."""
    if NodeFile.exists(settings.node_dir):
        raise StartError(
            f"this machine is a node already ({settings.node_dir}): 'swarm-cli leave' takes it out of its cluster first"
        )
    if error := settings.manager_data_error():
        raise StartError(error)


def sole_manager_credentials(node: NodeFile, cluster: Cluster) -> NodeCredentials:
    """The first certificate of the only manager of a cluster."""
    ca = pki.CertificateAuthority(cluster.root_ca.certificate_pem, cluster.root_ca.key_pem)
    return manager_credentials(cluster, ca, node.node_id, ca.certificate_pem)


def save_sole_manager(settings: Settings, node: NodeFile, credentials: NodeCredentials) -> None:
    """Write what the only manager of a cluster starts with: its certificate, and that it has no others to join.

    Only `node.json` is missing: it makes the machine a node, so the caller writes it last.
    """
    alone = (Member(node.node_id, raft_address(node.advertise_address)),)
    save_members(settings, InitialMembers(alone, joining=False))
    credentials.save(settings.node_dir)


def _set_spec(cluster: Cluster, request: InitRequest) -> None:
    spec = cluster.spec
    spec.annotations.name = request.name or "default"
    spec.heartbeat_period.FromTimedelta(timedelta(seconds=defaults.HEARTBEAT_PERIOD_S))
    spec.node_down_after.FromTimedelta(timedelta(seconds=defaults.NODE_DOWN_AFTER_S))
    spec.certificate_validity.FromTimedelta(timedelta(seconds=defaults.CERTIFICATE_VALIDITY_S))
    spec.orphan_after.FromTimedelta(timedelta(seconds=defaults.ORPHAN_AFTER_S))
    spec.task_history_limit = defaults.TASK_HISTORY_LIMIT
    spec.address_pools.extend(request.address_pools or defaults.ADDRESS_POOLS)
    spec.subnet_prefix_length = request.subnet_prefix_length or defaults.SUBNET_PREFIX_LENGTH
    spec.vxlan_port = request.vxlan_port or defaults.VXLAN_PORT
    spec.autolock = request.autolock
    spec.encrypted_overlays = request.overlay_encryption == OverlayEncryption.OVERLAY_ENCRYPTION_ON
    spec.allows_plain_overlays = request.overlay_encryption == OverlayEncryption.OVERLAY_ENCRYPTION_OFF
    spec.web.CopyFrom(request.web if request.HasField("web") else WebConfig(enabled=True))
    spec.routing.read_labels = True
    if found := problems(spec):
        text = " ".join(found).rstrip(".")
        for field, flag in _FLAGS.items():
            text = text.replace(field, flag)
        raise StartError(text)


def _check_web_port(cluster: Cluster, node: Node) -> None:
    """Raise StartError when the port that was chosen for the web page is another of the cluster's."""
    if cluster.spec.web.enabled and (port := cluster.spec.web.port):
        first_state = state_after(Snapshot(), _bootstrap_entry(cluster, node, ipv6=False))
        if (use := cluster_ports(first_state)[f"tcp/{port}"]) != FOR_WEB_PAGE:
            raise StartError(f"Port {port} is {use}; choose another for the web page with --web-port")


def _bootstrap_entry(cluster: Cluster, node: Node, *, ipv6: bool) -> ChangeSet:
    entry = change_set((), f"init-{cluster.id}")
    entry.schema_version = schema_of(cluster)
    entry.changes.add(kind=ObjectKind.OBJECT_KIND_CLUSTER, id=cluster.id).object.cluster.CopyFrom(cluster)
    entry.changes.add(kind=ObjectKind.OBJECT_KIND_NODE, id=node.id).object.node.CopyFrom(node)
    user = new_admin(INITIAL_USER)
    entry.changes.add(kind=ObjectKind.OBJECT_KIND_USER, id=user.id).object.user.CopyFrom(user)
    if ipv6:  # else the leader makes the usual one
        ingress = new_ingress_network(ids.new_id(), ipv6=True)
        entry.changes.add(kind=ObjectKind.OBJECT_KIND_NETWORK, id=ingress.id).object.network.CopyFrom(ingress)
    return entry
