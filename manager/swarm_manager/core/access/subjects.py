"""The roles that every cluster has, what a user may do in a given state, and whether an admin is left."""

from collections.abc import Iterable, Iterator, Mapping

from swarm_api.kinds import GROUP
from swarm_api.objects_pb2 import Group, Role, User
from swarm_api.spec.permissions import ALL, NAMESPACED, SHARED
from swarm_api.specs_pb2 import Permission, RoleBinding

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.state.snapshot import View

Subject = User | Group | Role

ADMIN = "admin"
OPERATOR = "operator"
DEPLOYER = "deployer"
VIEWER = "viewer"

_VIEW = Permission(verbs=["get"], kinds=[*NAMESPACED, *SHARED])

#: Permissions by role, from the least to the most.
BUILT_IN: Mapping[str, tuple[Permission, ...]] = {
    VIEWER: (_VIEW,),
    DEPLOYER: (_VIEW, Permission(verbs=[ALL], kinds=NAMESPACED)),
    OPERATOR: (Permission(verbs=[ALL], kinds=[*NAMESPACED, *SHARED]),),
    ADMIN: (Permission(verbs=[ALL], kinds=[ALL]),),
}

#: What root on a manager's socket may do, and any other caller that is not a person.
EVERYTHING = Grants([RoleBinding(role=ADMIN)], BUILT_IN)


def permissions_by_role(view: View) -> Mapping[str, Iterable[Permission]]:
    """The permissions of every role."""
    return {**{role.spec.annotations.name: role.spec.permissions for role in view.roles.values()}, **BUILT_IN}


def bindings_of(view: View, user: User) -> Iterator[RoleBinding]:
    """The user's roles, and those of its groups."""
    yield from user.spec.roles
    for name in user.spec.groups:
        if (group := view.named(GROUP, name)) is not None:
            yield from group.spec.roles


def grants_of(view: View, user: User) -> Grants:
    """What the user may do; nothing when it is disabled."""
    return Grants(() if user.spec.disabled else bindings_of(view, user), permissions_by_role(view))


def given_by(view: View, subject: Subject) -> Grants:
    """What this user may do, also when it is disabled, or what a group or a role gives to those who have it."""
    if isinstance(subject, User):
        return Grants(bindings_of(view, subject), permissions_by_role(view))
    if isinstance(subject, Group):
        return Grants(subject.spec.roles, permissions_by_role(view))
    return Grants([RoleBinding(role="this")], {"this": subject.spec.permissions})


def has_admin(view: View) -> bool:
    """Whether there is a user who may do everything."""
    return any(grants_of(view, user).is_admin for user in view.users.values())
