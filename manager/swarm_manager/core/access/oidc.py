"""Which user a person of the identity provider is, and what that user may do.

Theory of operation
    A person is known by issuer and subject, never by name: people can often choose their names at the provider. The
    first login creates an ordinary user under a name that no one has, and the user keeps that name.

    The user's roles and groups are those that the settings map the provider's groups to. They are written at each
    login and with each change of the settings, so the code that asks for permissions knows nothing of providers. A
    user who is left with no mapped group loses all sessions and tokens.

    The provider is asked only at a login, so nobody learns that it has removed a person. That is why all tokens,
    contexts and sessions of a user end some days after the last login. Another login makes them work again.
"""

import re
import unicodedata
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import SSO_TOKEN_DAYS
from swarm_api.naming import shortened
from swarm_api.objects_pb2 import OidcConfig, OidcIdentity, User
from swarm_api.releases import Release, cluster_version
from swarm_api.specs_pb2 import RoleBinding

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns
from swarm_manager.errors import DeniedError

Claims = Mapping[str, Any]

_NAME_CLAIMS = ("preferred_username", "email")
_SHOWN_GROUPS = 5
_AFTER_LOGIN_NS = SSO_TOKEN_DAYS * 86_400 * SECOND_NS


def lacks_claims(config: OidcConfig, claims: Claims) -> bool:
    """Whether the name or the groups are missing, which many providers tell only when they are asked."""
    return not _given_name(config, claims) or not _groups(config, claims)


def user_after_login(
    view: View, config: OidcConfig, claims: Claims, now: Timestamp, *, new_id: str, reserved: Collection[str]
) -> User:
    """Return the person's user with the groups of this login; DeniedError when there is none and can be none.

    A known user is returned even when `refuse_login` refuses it, because its loss of access must be stored.
    """
    identity = OidcIdentity(issuer=config.issuer, subject=claims["sub"], groups=_groups(config, claims))
    if cluster_version(view.cluster) >= Release(0, 8):
        identity.last_login_at.CopyFrom(now)
    for known in view.users.values():
        if (known.oidc.issuer, known.oidc.subject) == (identity.issuer, identity.subject):
            return _mapped(known, identity, config, now)
    user = _mapped(User(id=new_id), identity, config, now)
    refuse_login(user, config, claims)
    user.spec.annotations.name = _free_name(view, config, claims, reserved)
    return user


def may_log_in(user: User) -> bool:
    """Whether a user of the provider gets a session."""
    return bool(user.oidc.groups) and not user.spec.disabled


def lapse(view: View, user: User, now_ns: int) -> DeniedError | None:
    """Return the refusal for a user of the provider whose last login is too long ago, and None for any other."""
    if view.cluster is None or not user.HasField("oidc"):
        return None
    since_ns = ns(user.oidc.last_login_at) or ns(view.cluster.oidc_logins_recorded_since)
    if not since_ns or now_ns < since_ns + _AFTER_LOGIN_NS:
        return None
    name = user.spec.annotations.name
    return DeniedError(
        f"The tokens and contexts of {name} have ended, because the last login by single sign-on was more than "
        f"{SSO_TOKEN_DAYS} days ago; they work again once {name} has logged in to the web page that way."
    )


def refuse_login(user: User, config: OidcConfig, claims: Claims) -> None:
    """Raise DeniedError with the reason unless the user may log in."""
    if may_log_in(user):
        return
    if user.spec.disabled:
        raise DeniedError(f"The user {user.spec.annotations.name} is disabled; ask an admin to enable it.")
    name, groups = _name(config, claims), _groups(config, claims)
    if not groups:
        raise DeniedError(
            f"The identity provider named no groups of {name} in the claim {config.groups_claim!r}, and access to "
            f"this cluster depends on them{_why_no_groups(config, claims)}."
        )
    shown = ", ".join(group[:40] for group in groups[:_SHOWN_GROUPS]) + (", ..." if groups[_SHOWN_GROUPS:] else "")
    raise DeniedError(f"No group of {name} ({shown}) has access to this cluster; ask an admin.")


def _why_no_groups(config: OidcConfig, claims: Claims) -> str:
    """End the refusal with the provider's rule that explains it, if one is known."""
    if config.groups_claim == "email" and claims.get("email"):
        return ". It does not mark the address as verified (email_verified); ask an admin to use groups instead"
    if _claim(claims, f"_claim_names.{config.groups_claim}") or claims.get("hasgroups"):
        return ". They are too many for a token; ask an admin to have it send only those assigned to this application"
    if _claim(claims, config.groups_claim) is None:
        return "; ask an admin to have it add that claim to the ID token or the userinfo, not only to the access token"
    return "; ask an admin"


def remapped_users(view: View, config: OidcConfig, now: Timestamp) -> Iterator[User]:
    """Yield the users that these settings change, as they are afterwards."""
    for user in view.users.values():
        if user.HasField("oidc") and (changed := _mapped(user, user.oidc, config, now)) != user:
            yield changed


def _mapped(before: User, identity: OidcIdentity, config: OidcConfig, now: Timestamp) -> User:
    member_of = set(identity.groups) if identity.issuer == config.issuer else set()
    mappings = [mapping for mapping in config.mappings if mapping.provider_group in member_of]
    roles = sorted({(binding.role, binding.namespace) for mapping in mappings for binding in mapping.roles})
    user = copy_of(before)
    user.oidc.CopyFrom(identity)
    user.oidc.groups[:] = sorted({mapping.provider_group for mapping in mappings})  # the others may be hundreds
    user.spec.groups[:] = sorted({group for mapping in mappings for group in mapping.groups})
    del user.spec.roles[:]
    user.spec.roles.extend(RoleBinding(role=role, namespace=namespace) for role, namespace in roles)
    for certificate in user.certificates:
        if not mappings and not certificate.HasField("revoked_at"):
            certificate.revoked_at.CopyFrom(now)
    return user


def _free_name(view: View, config: OidcConfig, claims: Claims, reserved: Collection[str]) -> str:
    if config.name_claim and not _given_name(config, claims):
        raise DeniedError(f"The identity provider sent no name in the claim {config.name_claim!r}; ask an admin.")
    name = _name(config, claims)
    names = (user.spec.annotations.name.lower() for user in view.users.values())
    if name.lower() in {*reserved, *names, *view.users, *view.nodes}:  # ids are accepted wherever names are
        raise DeniedError(
            f"The name {name} belongs to another user of this cluster; ask an admin to remove that user, or to take "
            "names from another claim."
        )
    return name


def _name(config: OidcConfig, claims: Claims) -> str:
    return _given_name(config, claims) or _as_name(f"sso-{claims['sub']}")


def _given_name(config: OidcConfig, claims: Claims) -> str:
    paths = (config.name_claim,) if config.name_claim else _NAME_CLAIMS
    values = (_claim(claims, path) for path in paths)
    return next(filter(None, (_as_name(value) for value in values if isinstance(value, str))), "")


def _as_name(text: str) -> str:
    """Make a valid name of any text: `José Núñez` becomes `Jose-Nunez`."""
    letters = (letter for letter in unicodedata.normalize("NFKD", text) if not unicodedata.combining(letter))
    return shortened(re.sub(r"[^A-Za-z0-9_.@+-]+", "-", "".join(letters)).strip("_.@+-"))


def _groups(config: OidcConfig, claims: Claims) -> list[str]:
    """Read the groups from a list, from the keys of an object, or from a single text."""
    value = _claim(claims, config.groups_claim)
    if config.groups_claim == "email" and claims.get("email_verified") is not True:
        return []  # anyone can claim any address
    values = value if isinstance(value, list | dict) else [value]
    return [group for group in values if isinstance(group, str) and group.isprintable()]


def _claim(claims: Claims, path: str) -> object:
    """Return the claim of this name, or else the one inside of others: `realm_access.roles`."""
    if path in claims:
        return claims[path]
    outer, _, rest = path.partition(".")
    return _claim(claims[outer], rest) if isinstance(claims.get(outer), dict) else None
