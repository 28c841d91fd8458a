"""`swarm-cli user`, `group` and `role`: who may do what."""

from collections.abc import Callable, Iterable
from typing import Any

import click
from swarm_api.control_pb2 import ListGroupsResponse, ListRolesResponse, ListUsersResponse
from swarm_api.spec.permissions import parse_permission, permission_text
from swarm_api.specs_pb2 import GroupSpec, Permission, RoleBinding, RoleSpec, UserSpec

from swarm_cli.commands.object_commands import inspect_command, rm_command
from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import list_options, object_filter
from swarm_cli.flags.object_names import GROUP, ROLE, USER
from swarm_cli.flags.param_type import ParamType
from swarm_cli.local.password import read_password
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current

PERMISSION = ParamType("permission", parse_permission)
_namespaces = click.option(
    "--namespace",
    "-n",
    "namespaces",
    multiple=True,
    metavar="NAME",
    help="Limit the roles to the stack NAME and the objects named NAME_...",
)


def bindings(roles: Iterable[str], namespaces: Iterable[str]) -> list[RoleBinding]:
    """Each role in each namespace; without one, everywhere."""
    places = list(namespaces) or [""]
    return [RoleBinding(role=role, namespace=namespace) for role in roles for namespace in places]


def _refuse_alone(namespaces: tuple[str, ...], roles: tuple[str, ...]) -> None:
    if namespaces and not roles:
        raise click.UsageError("--namespace limits roles: name a role, too")


def _change_roles(
    spec: UserSpec | GroupSpec, added: Iterable[str], removed: Iterable[str], namespaces: tuple[str, ...]
) -> None:
    """Add and remove roles; without a namespace, a role is removed wherever it is held."""
    for role in removed:
        kept = [one for one in spec.roles if one.role != role or (namespaces and one.namespace not in namespaces)]
        if len(kept) == len(spec.roles):
            where = f" in {', '.join(namespaces)}" if namespaces else ""
            raise CliError(f"{spec.annotations.name} does not have the role {role}{where}.")
        del spec.roles[:]
        spec.roles.extend(kept)
    spec.roles.extend(one for one in bindings(added, namespaces) if one not in spec.roles)


_role_add = click.option("--role-add", "added", multiple=True, type=ROLE, metavar="ROLE", help="Add a role.")
_role_rm = click.option("--role-rm", "removed", multiple=True, type=ROLE, metavar="ROLE", help="Remove a role.")


# Users


@click.group()
def user() -> None:
    """Manage users.

    Give a user a certificate with 'swarm-cli context create --user NAME', or a token with 'swarm-cli token create'.
    """


@user.command("ls")
@list_options("name", "label")
def list_users(filters: dict[str, list[str]]) -> None:
    """List users."""
    users = current().client.users.list(object_filter(filters))
    table = Table([Column("NAME"), Column("ROLES", may_wrap=True), Column("GROUPS", may_wrap=True), Column("STATUS")])
    for one in users:
        status = "Disabled" if one.spec.disabled else "Active"
        table.add(one.spec.annotations.name, roles_text(one.spec.roles), ", ".join(one.spec.groups), status, of=one)
    current().show(ListUsersResponse(users=users), lambda: table)


@user.command("create")
@click.argument("name")
@click.option("--role", "roles", multiple=True, type=ROLE, metavar="ROLE", help="Role of the user.")
@_namespaces
@click.option("--group", "groups", multiple=True, type=GROUP, metavar="GROUP", help="Group of the user.")
def create_user(name: str, roles: tuple[str, ...], namespaces: tuple[str, ...], groups: tuple[str, ...]) -> None:
    """Create a user."""
    _refuse_alone(namespaces, roles)
    spec = UserSpec(roles=bindings(roles, namespaces), groups=groups)
    spec.annotations.name = name
    current().client.users.create(spec)
    echo(name)


@user.command("update")
@click.argument("name", type=USER)
@_role_add
@_role_rm
@_namespaces
@click.option("--group-add", "joined", multiple=True, type=GROUP, metavar="GROUP", help="Add the user to a group.")
@click.option("--group-rm", "left", multiple=True, type=GROUP, metavar="GROUP", help="Remove the user from a group.")
@click.option(
    "--disable/--enable", "disabled", default=None, help="Disable or enable the user's certificates and tokens."
)
def update_user(
    name: str,
    added: tuple[str, ...],
    removed: tuple[str, ...],
    namespaces: tuple[str, ...],
    joined: tuple[str, ...],
    left: tuple[str, ...],
    disabled: bool | None,
) -> None:
    """Update a user. Changes take effect immediately."""
    _refuse_alone(namespaces, (*added, *removed))

    def change(spec: UserSpec) -> None:
        _change_roles(spec, added, removed, namespaces)
        groups = [group for group in spec.groups if group not in left]
        del spec.groups[:]
        spec.groups.extend(dict.fromkeys((*groups, *joined)))
        spec.disabled = spec.disabled if disabled is None else disabled

    current().client.users.edit(name, change)
    echo(name)


@user.command("passwd")
@click.argument("name", type=USER)
@click.option("--remove", is_flag=True, help="Remove the password.")
@click.option("--password-stdin", is_flag=True, help="Read the password from standard input.")
def set_password(name: str, remove: bool, password_stdin: bool) -> None:
    """Set a user's password, for 'swarm-cli login'. Contexts created with the old password are rejected immediately."""
    from swarm_api.security.password import MIN_LENGTH, hash_password

    if remove and password_stdin:
        raise click.UsageError("--password-stdin gives a password, and --remove takes it away: use one of them")
    text = "" if remove else read_password(from_stdin=password_stdin, is_new=True)
    if text and len(text) < MIN_LENGTH:
        raise InputError(f"The password is too short: it needs at least {MIN_LENGTH} characters.")
    current().client.set_password(name, hash_password(text) if text else "")
    echo(name)


user.add_command(inspect_command("user", USER))
user.add_command(rm_command("user", USER, "Remove users. Their certificates and tokens are rejected immediately."))


# Groups


@click.group()
def group() -> None:
    """Manage groups of users with the same roles."""


@group.command("ls")
@list_options("name", "label")
def list_groups(filters: dict[str, list[str]]) -> None:
    """List groups."""
    groups = current().client.groups.list(object_filter(filters))
    table = Table([Column("NAME"), Column("ROLES", may_wrap=True)])
    for one in groups:
        table.add(one.spec.annotations.name, roles_text(one.spec.roles), of=one)
    current().show(ListGroupsResponse(groups=groups), lambda: table)


@group.command("create")
@click.argument("name")
@click.option("--role", "roles", multiple=True, type=ROLE, metavar="ROLE", help="Role of the group's users.")
@_namespaces
def create_group(name: str, roles: tuple[str, ...], namespaces: tuple[str, ...]) -> None:
    """Create a group. Add users with 'swarm-cli user update --group-add'."""
    _refuse_alone(namespaces, roles)
    spec = GroupSpec(roles=bindings(roles, namespaces))
    spec.annotations.name = name
    current().client.groups.create(spec)
    echo(name)


@group.command("update")
@click.argument("name", type=GROUP)
@_role_add
@_role_rm
@_namespaces
def update_group(name: str, added: tuple[str, ...], removed: tuple[str, ...], namespaces: tuple[str, ...]) -> None:
    """Update the roles of a group."""
    _refuse_alone(namespaces, (*added, *removed))
    current().client.groups.edit(name, lambda spec: _change_roles(spec, added, removed, namespaces))
    echo(name)


group.add_command(inspect_command("group", GROUP))
group.add_command(rm_command("group", GROUP, "Remove empty groups."))


# Roles


@click.group()
def role() -> None:
    """Manage roles.

    A role is a list of permissions. Each one is written as 'VERB[,VERB...] KIND[,KIND...] [NAME[,NAME...]]':

    \b
        swarm-cli role create restarter --allow 'get,update service web-*' --allow 'get task web-*'

    In a name, * matches any characters. In a namespace, names omit its prefix.
    """


def _allow(name: str, target: str, text: str) -> Callable[[Any], Any]:
    return click.option(name, target, multiple=True, type=PERMISSION, metavar="PERMISSION", help=text)


@role.command("ls")
@list_options("name", "label")
def list_roles(filters: dict[str, list[str]]) -> None:
    """List roles and their permissions."""
    roles = current().client.roles.list(object_filter(filters))
    table = Table([Column("NAME"), Column("PERMISSIONS", may_wrap=True)])
    for one in roles:
        table.add(one.spec.annotations.name, "; ".join(map(permission_text, one.spec.permissions)), of=one)
    current().show(ListRolesResponse(roles=roles), lambda: table)


@role.command("create")
@click.argument("name")
@_allow("--allow", "allowed", "Permission, such as 'get,update service web-*'.")
def create_role(name: str, allowed: tuple[Permission, ...]) -> None:
    """Create a role."""
    spec = RoleSpec(permissions=allowed)
    spec.annotations.name = name
    current().client.roles.create(spec)
    echo(name)


@role.command("update")
@click.argument("name", type=ROLE)
@_allow("--allow-add", "added", "Add a permission.")
@_allow("--allow-rm", "removed", "Remove a permission.")
def update_role(name: str, added: tuple[Permission, ...], removed: tuple[Permission, ...]) -> None:
    """Update the permissions of a role."""

    def change(spec: RoleSpec) -> None:
        for permission in removed:
            if permission not in spec.permissions:
                raise CliError(f"The role {name} does not have the permission '{permission_text(permission)}'.")
            spec.permissions.remove(permission)
        spec.permissions.extend(one for one in added if one not in spec.permissions)

    current().client.roles.edit(name, change)
    echo(name)


role.add_command(inspect_command("role", ROLE))
role.add_command(rm_command("role", ROLE, "Remove unassigned roles."))


def roles_text(roles: Iterable[RoleBinding]) -> str:
    """`deployer in shop, viewer`."""
    return ", ".join(f"{one.role} in {one.namespace}" if one.namespace else one.role for one in roles)
