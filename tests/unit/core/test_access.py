"""What users may do: roles, namespaces, patterns."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from swarm_api.namespaces import is_in
from swarm_api.spec.permissions import KINDS, VERBS, PermissionTextError, parse_permission, permission_text
from swarm_api.specs_pb2 import RoleBinding
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.refusals import refusal
from swarm_manager.core.access.subjects import BUILT_IN
from swarm_manager.errors import DeniedError


def having(*bindings: str, **roles: str) -> Grants:
    """The grants of roles written as ROLE or ROLE@NAMESPACE; `roles` are further ones, each of one permission."""
    known = {**BUILT_IN, **{name: (parse_permission(text),) for name, text in roles.items()}}
    split = (binding.partition("@") for binding in bindings)
    return Grants([RoleBinding(role=role, namespace=namespace) for role, _, namespace in split], known)


def test_without_a_role_everything_is_denied() -> None:
    for grants in (having(), having("no-such-role")):
        assert not any(grants.may_some(verb, kind) for verb in VERBS for kind in KINDS)


@pytest.mark.parametrize(
    ("role", "allowed", "denied"),
    [
        ("viewer", ["get service", "get secret", "get node", "get cluster"], ["update service", "get user"]),
        ("deployer", ["remove service", "use network", "get node"], ["update node", "get join-token"]),
        ("operator", ["remove node", "update cluster", "create secret"], ["get user", "get join-token", "get backup"]),
        ("admin", ["create user", "get backup", "update ca", "get unlock-key"], []),
    ],
)
def test_built_in_roles(role: str, allowed: list[str], denied: list[str]) -> None:
    grants = having(role)
    assert [text for text in allowed if not grants.may(*text.split(), "any")] == []  # type: ignore[call-arg]
    assert [text for text in denied if grants.may_some(*text.split())] == []
    assert grants.is_admin is (role == "admin")


def test_a_role_in_a_namespace_ends_at_its_prefix() -> None:
    grants = having("deployer@shop")
    assert [name for name in ("shop", "shop_web", "shop_eu_web") if not grants.may("remove", "service", name)] == []
    assert [
        name for name in ("shopping", "shop-web", "blog_web", "web", "") if grants.may("get", "service", name)
    ] == []


def test_an_admin_of_a_namespace_sees_the_nodes_and_changes_nothing_outside() -> None:
    grants = having("admin@shop")
    assert grants.may("get", "node", "n1")
    assert not any(grants.may_some(verb, "node") for verb in VERBS if verb != "get")
    assert not any(grants.may_some(verb, kind) for verb in VERBS for kind in ("user", "ca", "backup", "join-token"))
    assert not grants.is_admin


def test_patterns_are_compared_with_the_name_inside_of_the_namespace() -> None:
    grants = having("ops@shop", ops="update service web*")
    assert grants.may("update", "service", "shop_web1")
    assert not grants.may("update", "service", "web1")
    assert not grants.may("update", "service", "shop_db")
    assert having("ops", ops="update service web*").may("update", "service", "web1")


def test_roles_add_up() -> None:
    grants = having("viewer", "deployer@shop", "deployer@blog")
    assert grants.may("get", "service", "other")
    assert grants.may("update", "service", "blog_web")
    assert not grants.may("update", "service", "other")


def test_only_what_one_may_do_can_be_given_away() -> None:
    lead = having("deployer@shop", "users", users="*  user")
    assert lead.cover(having("deployer@shop_eu", "viewer@shop"))
    assert lead.cover(having())
    assert not lead.cover(having("deployer"))
    assert not lead.cover(having("deployer@blog"))
    assert not lead.cover(having("admin"))
    assert having("admin").cover(lead)


roles = st.sampled_from([*BUILT_IN, "web"])
bindings = st.lists(st.tuples(roles, st.sampled_from(["", "a", "a_b", "c"])), max_size=3)
names = st.sampled_from(["a", "a_b", "a_b_web1", "a_web1", "c_web1", "web1", "x"])


@given(bindings, bindings, st.sampled_from(VERBS), st.sampled_from(KINDS), names)
def test_who_covers_another_may_do_all_that_the_other_may(
    mine: list[tuple[str, str]], theirs: list[tuple[str, str]], verb: str, kind: str, name: str
) -> None:
    one, other = (having(*map("@".join, bound), web="*  service,node web*") for bound in (mine, theirs))
    if one.cover(other) and other.may(verb, kind, name):
        assert one.may(verb, kind, name)


def test_the_text_of_a_permission() -> None:
    for text in ("get service", "get,update service,task web-*,db", "* *"):
        assert permission_text(parse_permission(text)) == text


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("get", "'get' is not a permission: write verbs, kinds and perhaps names, such as 'get,update service web-*'."),
        ("delete service", "'delete' is not a verb; use get, create, update, remove, use, exec, or * for all."),
        ("get pods", "'pods' is not a kind; use service,"),
        ("get service web/1", "'web/1' is not a name or a pattern such as web-*."),
        ("get, service", "'' is not a verb;"),
    ],
)
def test_what_is_not_a_permission_is_refused_with_the_words_that_are(text: str, problem: str) -> None:
    with pytest.raises(PermissionTextError) as refused:
        parse_permission(text)
    assert str(refused.value).startswith(problem)


def test_a_refusal_names_the_permission_and_the_command_that_grants_it() -> None:
    assert str(DeniedError(*refusal("bob", Grants((), {}), "remove", "service", "shop_web"))) == (
        "user bob may not remove service shop_web: it needs the permission 'remove service' in namespace shop; an "
        "admin can grant it with 'swarm-cli user update bob --role-add deployer --namespace shop'"
    )
    assert str(DeniedError(*refusal("bob", Grants((), {}), "get", "backup", ""))) == (
        "user bob may not get backup: it needs the permission 'get backup'; an admin can grant it in a new role: "
        "swarm-cli role create NAME --allow 'get backup'"
    )


def test_namespaces_are_prefixes_of_whole_words() -> None:
    assert is_in("shop", "shop_web")
    assert is_in("", "anything")
    assert not is_in("shop", "shopping_web")
