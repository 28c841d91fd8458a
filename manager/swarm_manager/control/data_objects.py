"""Secrets and configs: data that containers read as files.

They differ in one thing: a secret's data goes in and never comes out again, except to workers that run a task which
uses it (`confidential` in its descriptor).
"""

from typing import TypeVar

from google.protobuf.message import Message
from swarm_api.control_pb2 import (
    CreateConfigRequest,
    CreateConfigResponse,
    CreateSecretRequest,
    CreateSecretResponse,
    GetConfigResponse,
    GetRequest,
    GetSecretResponse,
    ListConfigsResponse,
    ListRequest,
    ListSecretsResponse,
    RemoveRequest,
    RemoveResponse,
    UpdateConfigRequest,
    UpdateConfigResponse,
    UpdateSecretRequest,
    UpdateSecretResponse,
)
from swarm_api.ids import new_id
from swarm_api.kinds import CONFIG, SECRET, Kind, kind_of, name_of
from swarm_api.objects_pb2 import Config, Secret, Service
from swarm_api.specs_pb2 import ConfigSpec, SecretSpec

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.permitted import find, require, sees
from swarm_manager.control.references import CHANGE_SERVICES, refuse_in_use, refuse_taken_name, users_of
from swarm_manager.control.resource import ResourceServicer, listed, reply_with
from swarm_manager.control.value_access import require_values
from swarm_manager.control.versions import plan_update, updated_spec, versions_of
from swarm_manager.control.writes import write
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.values import withholds_values
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.change_sets import ChangeSetBuilder

M = TypeVar("M", bound=Message)
D = TypeVar("D", Secret, Config)


class DataObjectRpcs(ResourceServicer):
    """ListSecrets, GetSecret, CreateSecret, UpdateSecret, RemoveSecret, and the same for configs."""

    async def ListSecrets(self, request: ListRequest) -> ListSecretsResponse:
        """All secrets that pass the filter, without their data."""
        return await self._list(SECRET, request, ListSecretsResponse)

    async def ListConfigs(self, request: ListRequest) -> ListConfigsResponse:
        """All configs that pass the filter."""
        return await self._list(CONFIG, request, ListConfigsResponse)

    async def GetSecret(self, request: GetRequest) -> GetSecretResponse:
        """One secret, without its data."""
        return GetSecretResponse(secret=await self._get(SECRET, request))

    async def GetConfig(self, request: GetRequest) -> GetConfigResponse:
        """One config. A project's files may be data: before `finalize` only a user who could mount them gets them."""
        config = await self._get(CONFIG, request)
        if withholds_values(self._store.snapshot):
            return GetConfigResponse(config=config)
        may_mount = grants(self._store.snapshot).may("use", CONFIG.noun, permission_name(config))
        return GetConfigResponse(config=config if may_mount else listed(config))

    async def CreateSecret(self, request: CreateSecretRequest) -> CreateSecretResponse:
        """Store a secret under a new name."""
        return await self._create(SECRET, request, CreateSecretResponse, new_data_object)

    async def CreateConfig(self, request: CreateConfigRequest) -> CreateConfigResponse:
        """Store a config under a new name."""
        return await self._create(CONFIG, request, CreateConfigResponse, new_data_object)

    async def UpdateSecret(self, request: UpdateSecretRequest) -> UpdateSecretResponse:
        """Give a secret other data or labels; other data replaces the tasks that use it."""
        return await self._update(SECRET, request, UpdateSecretResponse)

    async def UpdateConfig(self, request: UpdateConfigRequest) -> UpdateConfigResponse:
        """Give a config other data or labels; other data replaces the tasks that use it."""
        return await self._update(CONFIG, request, UpdateConfigResponse)

    async def RemoveSecret(self, request: RemoveRequest) -> RemoveResponse:
        """Remove a secret that no service uses."""
        return await self._remove(SECRET, request, _remove_all_versions)

    async def RemoveConfig(self, request: RemoveRequest) -> RemoveResponse:
        """Remove a config that no service uses."""
        return await self._remove(CONFIG, request, _remove_all_versions)

    async def _update(
        self, kind: Kind[D], request: UpdateSecretRequest | UpdateConfigRequest, reply_type: type[M]
    ) -> M:
        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> M:
            existing = find(snapshot, kind, request.id)
            require_comparison(snapshot, existing)
            spec = updated_spec(existing, request.spec)
            warnings = _left_behind(snapshot, existing) if request.spec.data else []
            if spec == existing.spec:
                return reply_with(reply_type, existing, warnings=warnings)
            update = plan_update(snapshot, existing, spec, changes.now)
            if update.replaced is not None:
                update.current.set_by_hand = True
            update.record(changes, snapshot)
            for service in update.users:
                changes.follow(service)
            users = list(filter(sees(snapshot), update.users))
            warnings.extend(_at_next_run(user, existing) for user in users if is_skipped(user))
            service_ids = [user.id for user in users if not is_skipped(user)]
            return reply_with(reply_type, update.current, service_ids=service_ids, warnings=warnings)

        return await write(self._store, request, reply_type, decide)


def _at_next_run(user: Service, data: Secret | Config) -> str:
    name = name_of(user)
    return (
        f"{name} is not run again, and gets the new {name_of(data)} at its next run; "
        f"'swarm-cli service restart {name}' runs it."
    )


def _left_behind(view: View, current: Secret | Config) -> list[str]:
    """Warn of each service that has an old version, and so does not get new data."""
    return [
        f"Service {name_of(user)} keeps the old version {name_of(old)}, to which it was rolled back or pinned; "
        f"deploy or update it with {name_of(current)} to change that."
        for old in versions_of(view, current)
        for user in filter(sees(view), users_of(view, old.id))
    ]


def new_data_object(view: View, spec: SecretSpec | ConfigSpec) -> Secret | Config:
    """The secret or config of this spec, if it can be created in the present state."""
    check_spec(spec)
    created = Secret(spec=spec) if isinstance(spec, SecretSpec) else Config(spec=spec)
    refuse_taken_name(view, kind_of(created), spec.annotations.name)
    created.id = new_id()
    return created


def require_comparison(view: View, existing: Secret | Config) -> None:
    """Raise DeniedError unless the caller may update the data, or read them: "unchanged" would confirm a guess."""
    verbs = ["update"] if isinstance(existing, Secret) else ["update", "get"]
    require(view, verbs, kind_of(existing).noun, permission_name(existing))
    require_values(view, existing)


def _remove_all_versions(snapshot: Snapshot, changes: ChangeSetBuilder, current: Secret | Config) -> None:
    versions = [current, *versions_of(snapshot, current)]
    users = [user for version in versions for user in users_of(snapshot, version.id)]
    refuse_in_use(snapshot, current, users, CHANGE_SERVICES)
    for version in versions:
        changes.delete(version)
