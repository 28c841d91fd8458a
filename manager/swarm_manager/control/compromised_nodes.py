"""Removing a node that someone else controls.

A manager is sent everything that is committed while it is a member of Raft.  So this commit only removes, revokes, and
notes that the keys are exposed.  The leader replaces them as soon as the node is out (`leader/ca_rotation.py`).
"""

from collections.abc import Iterator

from swarm_api.control_pb2 import (
    ExposedSecret,
    RemoveCompromisedNodeRequest,
    RemoveCompromisedNodeResponse,
)
from swarm_api.images.image_names import DOCKER_HUB, parse_image
from swarm_api.images.registry_logins import REGISTRY_LABEL
from swarm_api.kinds import NODE, SECRET
from swarm_api.objects_pb2 import Cluster, Node
from swarm_api.types_pb2 import NodeRole

from swarm_manager.control.nodes import revoking
from swarm_manager.control.references import users_of
from swarm_manager.control.writes import write
from swarm_manager.core.access.registries import is_labelled_builder, login_of, sources_of
from swarm_manager.core.cluster.log_receiver import server_of
from swarm_manager.core.routes.nodes import is_routing
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import timestamp
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import find, shown_name
from swarm_manager.store.managers import cluster_of, refuse_losing_quorum


class CompromisedNodeRpcs(ServicerBase):
    """RemoveCompromisedNode."""

    async def RemoveCompromisedNode(self, request: RemoveCompromisedNodeRequest) -> RemoveCompromisedNodeResponse:
        """Remove the node, have the cluster's keys replaced, and say what people must change."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RemoveCompromisedNodeResponse:
            node, raft = find(snapshot, NODE, request.id), self._store.raft
            if node.id == raft.node_id:
                raise RefusedError(
                    f"Node {shown_name(node)} leads the cluster at the moment: switch it off, or stop its manager, and "
                    "run this again on another one."
                )
            refuse_losing_quorum(snapshot, raft, node.id, "removed")
            cluster = revoking(cluster_of(snapshot), node, changes.wall_ns)
            cluster.keys_exposed = True
            answer = _exposed(snapshot, node, was_manager=node.id in raft.members)
            if answer.was_manager:  # it knew the client secret, and may have named a provider of its own
                answer.oidc_issuer = cluster.oidc.issuer
                cluster.ClearField("oidc")
            _replace_route_keys(snapshot, cluster, answer)
            changes.update(cluster)
            changes.ignores_budgets = True  # locking out a thief cannot wait
            changes.delete(node)
            answer.unlock_key_changes = bool(cluster.unlock_key)
            if answer.was_manager:
                answer.users.extend(_revoke_people(snapshot, changes))
            return answer

        return await write(self._store, request, RemoveCompromisedNodeResponse, decide)


def _replace_route_keys(view: View, cluster: Cluster, answer: RemoveCompromisedNodeResponse) -> None:
    """Have the keys of routes replaced after any node, because the state does not remember which ones once routed."""
    if view.certificates:
        cluster.route_key_generation += 1
        answer.route_keys_change = True
    if answer.was_manager:  # it may also have named an ACME CA of its own
        answer.route_ca_changes, answer.acme_directory = cluster.HasField("route_ca"), cluster.acme.config.directory
        cluster.ClearField("route_ca")
        cluster.ClearField("acme")


def _revoke_people(snapshot: Snapshot, changes: ChangeSetBuilder) -> Iterator[str]:
    """Revoke every certificate but the caller's own: the node may have had any of them issued."""
    own = caller().fingerprint
    for user in sorted(snapshot.users.values(), key=shown_name):
        changed = copy_of(user)
        changed.ClearField("password_hash")  # it could be tried without limit, and the node may have seen the password
        for certificate in changed.certificates:
            if certificate.fingerprint != own and not certificate.HasField("revoked_at"):
                certificate.revoked_at.CopyFrom(timestamp(changes.wall_ns))
        if changed != user:
            changes.update(changed)
            yield shown_name(user)


def _exposed(view: View, node: Node, *, was_manager: bool) -> RemoveCompromisedNodeResponse:
    """What the node could read, as far as the state remembers its tasks."""
    tasks = view.tasks_on_node(node.id).values()
    was_manager = was_manager or node.was_manager or node.role == NodeRole.NODE_ROLE_MANAGER
    used = {reference.secret_id for task in tasks for reference in task.spec.container.secrets}
    for task in tasks:
        service = task.service_annotations.name
        sources = sources_of(view, service, task.spec.container.image).sources
        used.update(login.id for one in sources if (login := login_of(view, service, one.host)))
    if is_labelled_builder(node):
        used.update(one.id for one in view.secrets.values() if REGISTRY_LABEL in one.spec.annotations.labels)
    if is_routing(view, node.id):
        routes = [effective.route for effective in route_table(view).routes.values()]
        names = {name for route in routes for name in (route.certificate_secret, route.basic_auth.secret)}
        used.update(secret.id for name in names if (secret := view.named(SECRET, name)))
    receiver = cluster_of(view).log_drain.receiver
    secrets = [secret for secret in view.secrets.values() if was_manager or secret.id in used]
    return RemoveCompromisedNodeResponse(
        id=node.id,
        name=shown_name(node),
        was_manager=was_manager,
        secrets=[
            ExposedSecret(
                id=secret.id, name=shown_name(secret), services=sorted(map(shown_name, users_of(view, secret.id)))
            )
            for secret in sorted(secrets, key=shown_name)
        ],
        registries=sorted({parse_image(task.spec.container.image).registry for task in tasks} - {DOCKER_HUB}),
        log_drain_server=server_of(receiver) if receiver.url else "",
    )
