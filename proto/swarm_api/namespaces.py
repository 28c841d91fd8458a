"""Namespaces: a namespace is a prefix of names.

The namespace `shop` holds what is named `shop`, such as that stack, and every object named `shop_...`, as the stack's
objects are.  So it also holds the namespace `shop_eu`.  The empty namespace holds everything.
"""

_SEPARATOR = "_"


def is_in(namespace: str, name: str) -> bool:
    """Whether an object of this name is in the namespace."""
    return not namespace or name == namespace or name.startswith(namespace + _SEPARATOR)


def local_name(namespace: str, name: str) -> str:
    """The name without the prefix of its namespace: `shop_web` is `web` in `shop`."""
    return name.removeprefix(namespace + _SEPARATOR) if namespace else name


def namespace_of(name: str) -> str:
    """The outermost namespace that a name belongs to."""
    return name.partition(_SEPARATOR)[0]


def namespaces_of(name: str) -> list[str]:
    """All namespaces that a name is in, from the narrowest to the empty one."""
    parts = name.split(_SEPARATOR)
    return [_SEPARATOR.join(parts[:count]) for count in range(len(parts), -1, -1)]
