"""Users, groups and roles.

Who may change them is decided with every write (`permitted.check`): no one gives more than they have, and one user who
may do everything stays.
"""

from typing import Any, TypeVar

from google.protobuf.message import Message
from swarm_api.control_pb2 import (
    CreateGroupRequest,
    CreateGroupResponse,
    CreateRoleRequest,
    CreateRoleResponse,
    CreateUserRequest,
    CreateUserResponse,
    GetGroupResponse,
    GetRequest,
    GetRoleResponse,
    GetUserResponse,
    ListGroupsResponse,
    ListRequest,
    ListRolesResponse,
    ListUsersResponse,
    RemoveRequest,
    RemoveResponse,
    UpdateGroupRequest,
    UpdateGroupResponse,
    UpdateRoleRequest,
    UpdateRoleResponse,
    UpdateUserRequest,
    UpdateUserResponse,
)
from swarm_api.ids import new_id
from swarm_api.kinds import GROUP, ROLE, USER, Kind, kind_of, redacted
from swarm_api.objects_pb2 import Group, Role, User
from swarm_api.specs_pb2 import GroupSpec, RoleSpec, UserSpec
from swarm_api.types_pb2 import Annotations, Remedy

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.permitted import find, require
from swarm_manager.control.references import refuse_in_use, refuse_taken_name
from swarm_manager.control.resource import ResourceServicer, reply_with
from swarm_manager.control.writes import refuse_stale, write
from swarm_manager.core.access.subjects import BUILT_IN, Subject, permissions_by_role
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.rpc.auth import LOCAL_ADMIN
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import select
from swarm_manager.store.managers import cluster_of

M = TypeVar("M", bound=Message)
_MESSAGES: dict[type[Message], type[Any]] = {UserSpec: User, GroupSpec: Group, RoleSpec: Role}
_CHANGE_MAPPING = Remedy(
    action="Change the mapping of the provider's groups.",
    cli="change the mapping of the provider's groups with 'swarm-cli sso set'",
    rpc="SetOidc",
)
_BUILT_IN = [
    Role(id=name, spec=RoleSpec(annotations=Annotations(name=name), permissions=permissions))
    for name, permissions in BUILT_IN.items()
]


class UserRpcs(ResourceServicer):
    """List, Get, Create, Update and Remove for users, groups and roles."""

    async def ListUsers(self, request: ListRequest) -> ListUsersResponse:
        """All users that pass the filter."""
        return await self._list(USER, request, ListUsersResponse)

    async def ListGroups(self, request: ListRequest) -> ListGroupsResponse:
        """All groups that pass the filter."""
        return await self._list(GROUP, request, ListGroupsResponse)

    async def ListRoles(self, request: ListRequest) -> ListRolesResponse:
        """All roles that pass the filter, also those that every cluster has."""
        created = await self._list(ROLE, request, ListRolesResponse)
        return ListRolesResponse(roles=[*select(_BUILT_IN, request.filter), *created.roles], version=created.version)

    async def GetUser(self, request: GetRequest) -> GetUserResponse:
        """One user."""
        user = find(await self._view(stale=request.stale), USER, request.id)
        return GetUserResponse(user=redacted(user), has_password=bool(user.password_hash))

    async def GetGroup(self, request: GetRequest) -> GetGroupResponse:
        """One group."""
        return GetGroupResponse(group=await self._get(GROUP, request))

    async def GetRole(self, request: GetRequest) -> GetRoleResponse:
        """One role."""
        built_in = next((role for role in _BUILT_IN if role.id == request.id), None)
        return GetRoleResponse(role=built_in or await self._get(ROLE, request))

    async def CreateUser(self, request: CreateUserRequest) -> CreateUserResponse:
        """Create a user, who has no certificate yet."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> CreateUserResponse:
            require(snapshot, ["create"], USER.noun, request.spec.annotations.name)
            user = _new(snapshot, request.spec)
            changes.create(user)
            return reply_with(CreateUserResponse, user)

        return await write(self._store, request, CreateUserResponse, decide)

    async def CreateGroup(self, request: CreateGroupRequest) -> CreateGroupResponse:
        """Create a group, which has no users yet."""
        return await self._create(GROUP, request, CreateGroupResponse, _new)

    async def CreateRole(self, request: CreateRoleRequest) -> CreateRoleResponse:
        """Create a role."""
        return await self._create(ROLE, request, CreateRoleResponse, _new)

    async def UpdateUser(self, request: UpdateUserRequest) -> UpdateUserResponse:
        """Change a user's roles and groups, or disable it."""
        return await self._replace_spec(USER, request, UpdateUserResponse)

    async def UpdateGroup(self, request: UpdateGroupRequest) -> UpdateGroupResponse:
        """Change a group's roles."""
        return await self._replace_spec(GROUP, request, UpdateGroupResponse)

    async def UpdateRole(self, request: UpdateRoleRequest) -> UpdateRoleResponse:
        """Change a role's permissions, for all who have it."""
        return await self._replace_spec(ROLE, request, UpdateRoleResponse)

    async def RemoveUser(self, request: RemoveRequest) -> RemoveResponse:
        """Remove a user; its certificates and tokens are refused from now on."""
        return await self._remove(USER, request, _remove_user)

    async def RemoveGroup(self, request: RemoveRequest) -> RemoveResponse:
        """Remove a group that no user is in."""
        return await self._remove(GROUP, request, _remove_unused)

    async def RemoveRole(self, request: RemoveRequest) -> RemoveResponse:
        """Remove a role that no one has."""
        _refuse_built_in(request.id)
        return await self._remove(ROLE, request, _remove_unused)

    async def _replace_spec(self, kind: Kind[Any], request: Any, reply_type: type[M]) -> M:
        _refuse_built_in(request.id if kind is ROLE else "")

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> M:
            found = find(snapshot, kind, request.id)
            name = found.spec.annotations.name
            refuse_stale(self._store, found, request.version.index, f"The {kind.noun} {name}")
            if request.spec.annotations.name != name:
                raise RefusedError(f"The {kind.noun} {name} cannot be renamed; create another one and remove this one.")
            check_subject(snapshot, request.spec)
            if kind is USER:
                _refuse_bypassing_mapping(found, request.spec)
            changed = copy_of(found)
            changed.spec.CopyFrom(request.spec)
            if changed.spec != found.spec:
                changes.update(changed)
            return reply_with(reply_type, changed)

        return await write(self._store, request, reply_type, decide)


def _new(view: View, spec: UserSpec | GroupSpec | RoleSpec) -> Subject:
    """The user, group or role of this spec, if it can be created in the present state."""
    check_subject(view, spec)
    made: Subject = _MESSAGES[type(spec)](id=new_id(), spec=spec)
    refuse_taken_name(view, kind_of(made), spec.annotations.name)
    if isinstance(spec, RoleSpec):
        _refuse_built_in(spec.annotations.name)
    return made


def check_subject(view: View, spec: UserSpec | GroupSpec | RoleSpec) -> None:
    """Raise BadRequestError when the spec is invalid, and NotFoundError for a role or a group that is not there."""
    check_spec(spec)
    if isinstance(spec, RoleSpec):
        return
    if spec.annotations.name == LOCAL_ADMIN.id:
        raise RefusedError(f"The name {LOCAL_ADMIN.id} stands for root on a manager; choose another one.")
    known = permissions_by_role(view)
    for binding in spec.roles:
        if binding.role not in known:
            raise NotFoundError(
                f"There is no role {binding.role!r}",
                Remedy(
                    action="Choose one of the existing roles.",
                    cli="'swarm-cli role ls' lists the roles",
                    rpc="ListRoles",
                ),
            )
    for name in spec.groups if isinstance(spec, UserSpec) else ():
        if view.id_of_name(GROUP.number, name) is None:
            raise NotFoundError(
                f"There is no group {name!r}",
                Remedy(
                    action="Choose one of the existing groups.",
                    cli="'swarm-cli group ls' lists the groups",
                    rpc="ListGroups",
                ),
            )


def _refuse_bypassing_mapping(user: User, spec: UserSpec) -> None:
    if user.HasField("oidc") and (spec.roles != user.spec.roles or spec.groups != user.spec.groups):
        raise RefusedError(f"The roles and groups of {spec.annotations.name} come from single sign-on", _CHANGE_MAPPING)


def _refuse_mapped(view: View, subject: Group | Role) -> None:
    name = subject.spec.annotations.name
    for mapping in cluster_of(view).oidc.mappings:
        given = mapping.groups if isinstance(subject, Group) else [binding.role for binding in mapping.roles]
        if name in given:
            raise RefusedError(f"The {kind_of(subject).noun} {name} is in use by single sign-on", _CHANGE_MAPPING)


def _refuse_built_in(name: str) -> None:
    if name in BUILT_IN:
        raise RefusedError(f"Every cluster has the role {name}, and it does not change; create a role of another name.")


def _remove_user(snapshot: Snapshot, changes: ChangeSetBuilder, user: User) -> None:
    if len(snapshot.users) == 1:
        raise RefusedError(
            f"User {user.spec.annotations.name} is the last one, and a cluster needs one",
            Remedy(
                action="Disable the user instead.",
                cli=f"disable it with 'swarm-cli user update --disable {user.spec.annotations.name}'",
                rpc="UpdateUser",
                target=user.spec.annotations.name,
            ),
        )
    changes.delete(user)


def _remove_unused(snapshot: Snapshot, changes: ChangeSetBuilder, subject: Group | Role) -> None:
    _refuse_mapped(snapshot, subject)
    refuse_in_use(snapshot, subject, _holders(snapshot, subject), "take it from them first")
    changes.delete(subject)


def _holders(view: View, subject: Group | Role) -> list[User | Group]:
    """Those who have the role, or are in the group."""
    name = subject.spec.annotations.name
    if isinstance(subject, Group):
        return [user for user in view.users.values() if name in user.spec.groups]
    everyone: tuple[User | Group, ...] = (*view.users.values(), *view.groups.values())
    return [one for one in everyone if any(binding.role == name for binding in one.spec.roles)]
