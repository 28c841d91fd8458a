"""What a user may do, compiled from the roles that the user has.

Theory of operation
    A role is a list of permissions: verbs x kinds x names.  A user has roles everywhere or in a namespace, directly or
    through groups.  `Grants` turns them into a table from (verb, kind) to the names that are allowed, so that a
    decision is one look-up, and for most users no comparison of names.  What no role allows is denied.

    A role in a namespace is about what belongs to namespaces; patterns are then compared with the name without its
    prefix, so that one role serves every team.  Nodes and the cluster's settings belong to none: there they can be
    seen, but not changed.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from swarm_api.namespaces import is_in, local_name
from swarm_api.spec.patterns import parse_pattern
from swarm_api.spec.permissions import ALL, KINDS, NAMESPACED, SHARED, VERBS
from swarm_api.specs_pb2 import Permission, RoleBinding


@dataclass(frozen=True, slots=True)
class Names:
    """The names that one permission is about, in one namespace; equal ones allow the same."""

    namespace: str = ""
    pattern: str = ALL
    _matches: Callable[[str], bool] = field(default=lambda _: True, compare=False, repr=False)

    def include(self, name: str) -> bool:
        """Whether the object of this name is among them."""
        return is_in(self.namespace, name) and self._matches(local_name(self.namespace, name))

    def cover(self, other: "Names") -> bool:
        """Whether all names of `other` are surely among them."""
        if self.pattern == ALL:
            return is_in(self.namespace, other.namespace)
        return self == other


_ALL_NAMES = Names()


class Grants:
    """What one user may do."""

    def __init__(self, bindings: Iterable[RoleBinding], roles: Mapping[str, Iterable[Permission]]) -> None:
        """`roles` has the permissions of each role; one that is not there allows nothing."""
        table: dict[tuple[str, str], set[Names]] = {}
        #: The namespaces that roles of the user are limited to.
        self.namespaces: set[str] = set()
        for binding in bindings:
            if binding.namespace:
                self.namespaces.add(binding.namespace)
            for permission in roles.get(binding.role, ()):
                for verb, kind, names in _allowed(permission, binding.namespace):
                    table.setdefault((verb, kind), set()).add(names)
        self._names = {key: (_ALL_NAMES,) if _ALL_NAMES in names else tuple(names) for key, names in table.items()}
        #: Whether there is nothing that the user may not do.
        self.is_admin = all(self.may_all(verb, kind) for verb in VERBS for kind in KINDS)

    @property
    def for_privileges(self) -> "Grants":
        """The permissions that decide which policy judges the privileges of containers."""
        return self

    def may(self, verb: str, kind: str, name: str) -> bool:
        """Whether the user may do this to the object of this name."""
        allowed = self._names.get((verb, kind))
        if allowed is None:
            return False
        return allowed[0] is _ALL_NAMES or any(names.include(name) for names in allowed)

    def may_some(self, verb: str, kind: str) -> bool:
        """Whether there are names for which the user may do this."""
        return (verb, kind) in self._names

    def may_all(self, verb: str, kind: str) -> bool:
        """Whether the user may do this whatever the name."""
        return self._names.get((verb, kind)) == (_ALL_NAMES,)

    def namespace_for(self, name: str) -> str:
        """Return the narrowest of the user's namespaces that holds this name; empty if none does."""
        return max((namespace for namespace in self.namespaces if is_in(namespace, name)), key=len, default="")

    def names_for(self, verb: str, kind: str) -> tuple[Names, ...]:
        """The names for which the user may do this."""
        return self._names.get((verb, kind), ())

    def cover(self, other: "Grants") -> bool:
        """Whether the user may do all that `other` allows, and so may give it to others."""
        return all(
            any(mine.cover(theirs) for mine in self._names.get(key, ()))
            for key, names in other._names.items()
            for theirs in names
        )


def _allowed(permission: Permission, namespace: str) -> Iterable[tuple[str, str, Names]]:
    verbs = VERBS if ALL in permission.verbs else permission.verbs
    kinds = KINDS if ALL in permission.kinds else permission.kinds
    scoped = [_names(namespace, pattern) for pattern in permission.names or (ALL,)]
    for kind in kinds:
        if not namespace or kind in NAMESPACED:
            yield from ((verb, kind, names) for verb in verbs for names in scoped)
        elif kind in SHARED and "get" in verbs:
            yield "get", kind, _ALL_NAMES


def _names(namespace: str, pattern: str) -> Names:
    if pattern == ALL:
        return Names(namespace) if namespace else _ALL_NAMES
    return Names(namespace, pattern, parse_pattern(pattern).matches)
