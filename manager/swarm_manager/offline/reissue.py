"""`swarm-manager reissue`: a new certificate for this manager, made with the CA's key in its own Raft data.

For a cluster whose nodes' certificates have all expired: the managers' API admits no node then, so none can be asked.
The key is in this manager's data all the same, and only root may read the node's folder; so this gives no access that
the machine's owner did not have.  The others decide whether this manager still belongs to the cluster: they refuse a
node that was removed, whatever its certificate says.
"""

from swarm_api.files._presence import is_folder
from swarm_api.node_pb2 import RejoinRequest, RejoinResponse
from swarm_api.objects_pb2 import Cluster
from swarm_api.security.identity import ROLE_MANAGER, CertificateError, NodeCredentials
from swarm_api.text._os_errors import os_reason

from swarm_manager.ca import rotation
from swarm_manager.ca.issue import manager_credentials
from swarm_manager.ca.unlock_key import unlock_key_bytes
from swarm_manager.config import Settings
from swarm_manager.core.state import codec
from swarm_manager.errors import StartError
from swarm_manager.offline import raft_folder
from swarm_manager.raft.errors import RaftError
from swarm_manager.store.offline import read_offline


def reissue(settings: Settings, request: RejoinRequest) -> RejoinResponse:
    """Replace this manager's certificate. Of the request, only the unlock key counts; the daemon does the rest.

    Raises StartError, with nothing changed, if that is impossible.
    """
    try:
        old = NodeCredentials.load(settings.node_dir)
        identity = old.identity()
    except (OSError, CertificateError) as error:
        raise StartError(f"the node's files in {settings.node_dir} cannot be used: {error}") from error
    if identity.role != ROLE_MANAGER:
        raise StartError("this node is a worker, and only a manager has the CA's key")
    cluster = _read_cluster(settings, unlock_key_bytes(request.unlock_key) if request.unlock_key else None)
    authority = rotation.authority_trusted_by(cluster.root_ca, old.ca_pem)
    if authority is None or identity.cluster_id != cluster.id:
        raise StartError(
            f"the data in {settings.raft_dir} do not hold the key of a CA that this node trusts: use 'swarm-cli rejoin "
            "--token' while another manager works"
        )
    new = manager_credentials(cluster, authority, identity.node_id, old.ca_pem)
    try:
        new.save(settings.node_dir)
    except OSError as error:
        raise StartError(f"{settings.node_dir} cannot be written: {error.strerror or error}") from error
    response = RejoinResponse(node_id=identity.node_id)
    response.certificate_ends.FromDatetime(new.identity().not_after)
    return response


def _read_cluster(settings: Settings, unlock_key: bytes | None) -> Cluster:
    try:
        if not is_folder(settings.raft_dir):
            raise StartError(
                f"{settings.raft_dir} does not exist: this manager lost its data, and with it the CA's key"
            )
        with raft_folder.opened(settings, unlock_key) as disk:
            cluster = read_offline(disk).state.cluster
    except OSError as error:
        raise StartError(f"this manager's data cannot be read ({os_reason(error)})") from error
    except (RaftError, codec.SnapshotError) as error:
        raise StartError(str(error)) from error
    if cluster is None:
        raise StartError(f"{settings.raft_dir} does not hold the cluster's state, and so not the CA's key")
    return cluster
