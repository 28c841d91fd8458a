"""Traefik's middlewares that change a path or redirect, as the rewrites of a route."""

import re
from collections.abc import Callable, Iterable, Sequence

from swarm_api.routing.labels.options import Options
from swarm_api.routing.labels.traefik_redirect import HostRedirect, read_redirect
from swarm_api.routing.validation import check_path
from swarm_api.routing_pb2 import Route, RouteRewrite

_PLAIN_CHANGES: tuple[list[str], ...] = ([], ["stripprefix"], ["addprefix"], ["stripprefix", "addprefix"])


def set_rewrites(route: Route, middlewares: Sequence[tuple[str, Options]], hosts: Sequence[str]) -> list[HostRedirect]:
    """Apply those of a router's middlewares, each with its kind, and return the redirects of whole hosts.

    Prefixes and such redirects are used where they say it all: they cost less.
    """
    kinds = [kind for kind, _ in middlewares]
    login = next((kinds.index(kind) for kind in ("forwardauth", "basicauth") if kind in kinds), 0)
    for position, (kind, options) in enumerate(middlewares):
        if kind in REWRITING_KINDS:
            route.rewrites.append(REWRITING_KINDS[kind](options))
            route.rewrites[-1].before_login = position < login
    changes = [kind for kind in kinds if kind in REWRITING_KINDS and kind != "redirectregex"]
    is_seen_by_login = "forwardauth" in kinds and any(rewrite.before_login for rewrite in route.rewrites)
    if changes not in _PLAIN_CHANGES or is_seen_by_login or ("redirectregex" in kinds and not hosts):
        return []
    scheme = "http" if route.schemes == Route.SCHEMES_HTTP else "https"
    try:
        prefixes, redirects = _plain_form(middlewares, [f"{scheme}://{host or 'example.com'}" for host in hosts])
    except ValueError:
        return []
    del route.rewrites[:]
    route.MergeFrom(prefixes)
    if redirects and route.schemes == Route.SCHEMES_BOTH:  # they are asked about one scheme only
        route.schemes = Route.SCHEMES_REDIRECT
    return redirects


def _plain_form(middlewares: Iterable[tuple[str, Options]], origins: Sequence[str]) -> tuple[Route, list[HostRedirect]]:
    """Return a route that has only prefixes, and the redirects. Raise ValueError if it takes patterns."""
    prefixes, redirects, forces_slash = Route(), [], False
    for kind, options in middlewares:
        if kind == "stripprefix":
            prefixes.strip_prefixes.extend(prefix for prefix in options.words("prefixes") if prefix != "/")
            forces_slash = options.flag("forceslash")
        elif kind == "addprefix":
            prefixes.add_prefix = options.take("prefix")
            prefixes.bare_prefix = bool(prefixes.strip_prefixes) and not forces_slash
        elif kind == "redirectregex":
            redirects.append(HostRedirect(options))
            redirects[-1].check(origins)
            redirects[-1].prefixes.CopyFrom(prefixes)
    for prefix in (*prefixes.strip_prefixes, prefixes.add_prefix or "/"):
        check_path(prefix)
    return prefixes, redirects


def _strip_prefix(options: Options) -> RouteRewrite:
    options.allow_only("prefixes|forceslash")
    return RouteRewrite(strip=[f"^{re.escape(prefix)}" for prefix in options.words("prefixes")])


def _strip_prefix_regex(options: Options) -> RouteRewrite:
    options.allow_only("regex")
    return RouteRewrite(strip=options.words("regex"))


def _add_prefix(options: Options) -> RouteRewrite:
    if not options.take("prefix"):
        raise ValueError("its addprefix has no prefix")
    return RouteRewrite(add_prefix=options.take("prefix"))


def _replace_path(options: Options) -> RouteRewrite:
    options.allow_only("path")
    return RouteRewrite(path=options.take("path").replace("$", "$$"))


def _replace_path_regex(options: Options) -> RouteRewrite:
    options.allow_only("regex|replacement")
    if not options.take("regex"):
        raise ValueError("its replacepathregex has no regex")
    return RouteRewrite(pattern=options.take("regex"), path=options.take("replacement"))


REWRITING_KINDS: dict[str, Callable[[Options], RouteRewrite]] = {
    "redirectregex": read_redirect,
    "stripprefix": _strip_prefix,
    "stripprefixregex": _strip_prefix_regex,
    "addprefix": _add_prefix,
    "replacepath": _replace_path,
    "replacepathregex": _replace_path_regex,
}
