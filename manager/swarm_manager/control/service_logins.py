"""The login to a registry that comes with a change of a service: both are committed, or neither."""

from typing import TypeVar

from swarm_api.control_pb2 import (
    CreateServiceRequest,
    CreateServiceResponse,
    UpdateServiceRequest,
    UpdateServiceResponse,
)
from swarm_api.images.registry_logins import REGISTRY_LABEL
from swarm_api.kinds import SECRET
from swarm_api.specs_pb2 import SecretSpec

from swarm_manager.control.data_objects import new_data_object, require_comparison
from swarm_manager.control.permitted import require
from swarm_manager.control.versions import plan_update, updated_spec
from swarm_manager.control.writes import Decide
from swarm_manager.core.access.changes import state_after
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder

R = TypeVar("R", CreateServiceResponse, UpdateServiceResponse)


def with_login(request: CreateServiceRequest | UpdateServiceRequest, decide: Decide[R]) -> Decide[R]:
    """Extend the decision about a service to the request's login, if it has one."""

    def decide_both(snapshot: Snapshot, changes: ChangeSetBuilder) -> R:
        reply = decide(snapshot, changes)
        reply.warnings.extend(store_login(snapshot, changes, request.registry_login))
        reply.login_stored = True
        return reply

    return decide_both if request.HasField("registry_login") else decide


def store_login(snapshot: Snapshot, changes: ChangeSetBuilder, login: SecretSpec) -> list[str]:
    """Create or replace the secret, and return the warnings."""
    name = login.annotations.name
    if not (registry := login.annotations.labels.get(REGISTRY_LABEL)):
        raise BadRequestError(f"A login must name its registry in the label {REGISTRY_LABEL}.")
    require(snapshot, ["create"], SECRET.noun, name)
    if (existing := snapshot.named(SECRET, name)) is None:
        changes.create(new_data_object(snapshot, login))
        return [f"The login to {registry} is kept as the secret {name}."]
    require_comparison(snapshot, existing)
    if (spec := updated_spec(existing, login)) == existing.spec:
        return []
    update = plan_update(state_after(snapshot, changes.change_set), existing, spec, changes.now)
    if {user.id for user in update.users} & {change.id for change in changes.change_set.changes}:
        raise RefusedError(f"The service also mounts its login {name}; update that secret first.")
    update.record(changes, snapshot)
    for user in update.users:
        changes.follow(user)
    return []
