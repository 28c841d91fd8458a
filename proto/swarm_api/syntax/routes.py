"""Routes as people write them: `shop.example.com:8000/api,strip_prefix,basic_auth.secret=staff`.

Flags and compose files have the same options. A key with a dot is a nested mapping in a file.
"""

import csv
import re
import zlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from swarm_api.routing._cors import parse_origin
from swarm_api.routing._guards import GUARDS
from swarm_api.routing.hosts import normalize_host
from swarm_api.routing.text import without_hashes
from swarm_api.routing.validation import DEFAULT_COOKIE, check_route
from swarm_api.routing_pb2 import ErrorPage, ForwardAuth, RateLimit, Route, RouteRedirect
from swarm_api.syntax._route_rewrites import set_rewrite_option, split_rewrite_key
from swarm_api.syntax.quantities import parse_bool, parse_duration, parse_size
from swarm_api.text.enums import parse_choice
from swarm_api.text.plain_data import to_data
from swarm_api.text.similar_names import closest, did_you_mean

HEADER_KEYS = ("request_headers", "response_headers")
_CORS_LISTS = ("cors.origins", "cors.origin_patterns", "cors.methods", "cors.headers", "cors.expose_headers")
_AUTH_LISTS = (
    "forward_auth.identity_headers",
    "forward_auth.request_headers",
    "forward_auth.cookies",
    "forward_auth.sign_in_statuses",
)
#: The options that take several values.
LIST_KEYS = (
    "host",
    "hosts",
    "conditions",
    "strip_prefix",
    "allowed_addresses",
    "basic_auth.users",
    *_AUTH_LISTS,
    *_CORS_LISTS,
)
#: The lists whose items may also stand between commas. Conditions and patterns have commas of their own.
_COMMA_LISTS = frozenset(LIST_KEYS) - {"conditions", "cors.origin_patterns"}
#: What the manual calls the defaults of these options. A guard has no such word: only removing its key lifts it.
_DEFAULT_WORDS = {
    **dict.fromkeys(("conditions", "strip_prefix", "add_prefix", "redirect", "sticky_cookie"), ("none",)),
    "error_page": ("none",),
    **dict.fromkeys(("max_body_size", "rate_limit"), ("none", "no limit", "unlimited")),
    "path": ("all",),
}
#: What Traefik and Caddy call options of `forward_auth`, where the most similar name here does something else.
_FOREIGN_NAMES = dict.fromkeys(("auth_response_headers", "response_headers", "copy_headers"), "identity_headers")
#: The options that are set last, because they depend on others.
LATE_KEYS = ("strip_prefix", "redirect.keep_path")
#: The options that are not named as their field.
KEYS_OF_FIELDS = {"strip_prefixes": "strip_prefix", "max_body_bytes": "max_body_size"}
_FIELDS = {key: field for field, key in KEYS_OF_FIELDS.items()} | {"host": "hosts", "redirect.url": "redirect"}
#: The words for true and false, in the options that take either these or a text.
_SWITCHES = dict.fromkeys(("true", "yes", "on", "1"), "true") | dict.fromkeys(("false", "no", "off", "0"), "false")
_ADDRESS = re.compile(r"(?:(?P<scheme>https?)://)?(?P<host>[^:/]*)(?::(?P<port>[^:/]+))?(?P<path>/.*)?", re.IGNORECASE)


def parse_route(text: str) -> Route:
    """Parse `[http://]HOST[:PORT][/PATH][,KEY=VALUE]...`. Raise ValueError unless the route is valid."""
    if not text.isprintable():
        raise ValueError("A route cannot have a line break or another control character; remove it.")
    try:
        parts = [part.strip() for part in next(csv.reader([text]), [])]
    except csv.Error as error:
        raise ValueError(f"The route cannot be read as HOST,KEY=VALUE: {error}.") from error
    has_address = bool(parts) and "=" not in parts[0].partition("/")[0]
    route = parse_address(parts.pop(0)) if has_address else Route()
    is_plain_host = has_address and route == Route(hosts=route.hosts)
    options = _options(parts, "hosts" if is_plain_host else "")
    seen: set[str] = set()
    for key, value in sorted(options, key=lambda option: option[0] in LATE_KEYS):
        if key in seen and not takes_list(key):
            raise ValueError(f"The route names {key!r} twice.")
        seen.add(key)
        set_option(route, key, value)
    check_route(route)
    return route


def _options(parts: list[str], previous: str) -> Iterator[tuple[str, str]]:
    """Yield each key with its value. In `hosts=a.test,b.test`, the second part continues the `previous` option."""
    for part in parts:
        previous, value = (previous, part) if previous in _COMMA_LISTS and _is_item(part) else _option(part)
        yield previous, value


def _is_item(part: str) -> bool:
    """Tell whether a part is nothing like an option, not even a misspelled one."""
    if "=" in part or re.fullmatch(r"[a-z_-]*", part):
        return False
    key = part[:80].lower().replace("-", "_")
    switches = (name for name, parser in _PARSERS.items() if parser is parse_bool)
    return key.partition(".")[0] not in OPTION_NAMES and not closest(key, (*switches, "strip_prefix"))


def _option(text: str) -> tuple[str, str]:
    written, equals, value = text.partition("=")
    key = written.replace("-", "_")
    group, dot, _ = key.partition(".")
    if group in HEADER_KEYS:
        key = group + dot + written.partition(".")[2]
    return key, value if equals else "true"


def parse_address(text: str) -> Route:
    """Parse `[http://]HOST[:PORT][/PATH]`, where the port is that of the tasks."""
    parts = _ADDRESS.fullmatch(text)
    if parts is None:
        raise ValueError(f"{text[:80]!r} is not a route: write [http://]HOST[:PORT][/PATH].")
    return Route(
        hosts=[normalize_host(parts["host"])],
        port=_port(parts["port"]) if parts["port"] else 0,
        path=parts["path"],
        schemes=Route.SCHEMES_HTTP if (parts["scheme"] or "").lower() == "http" else Route.SCHEMES_REDIRECT,
    )


def takes_list(key: str) -> bool:
    """Return whether an option takes several values."""
    return key in LIST_KEYS or (key.startswith("rewrites.") and key.endswith(".strip"))


def check_key(key: str) -> None:
    """Raise ValueError unless a route has this option."""
    group = key.partition(".")[0]
    if key in (*HEADER_KEYS, "basic_auth"):
        raise ValueError(f"{key} needs keys of its own, as in {key}.{'X-Name' if key in HEADER_KEYS else 'secret'}.")
    if key == "cors":
        raise ValueError("cors needs keys of its own, as in cors.origins.")
    if group == "rewrites":
        split_rewrite_key(key)
    elif key not in _PARSERS and group not in HEADER_KEYS:
        raise ValueError(f"A route has no option {key[:80]!r}{_hint(key[:80])}")


def _hint(key: str) -> str:
    """Return the end of the sentence about an unknown option. In a known group, only the names within it compare."""
    written = re.sub(r"(?<=[a-z])(?=[A-Z])|-", "_", key).lower()
    group, _, name = written.partition(".")
    members = [known.partition(".")[2] for known in _PARSERS if known.startswith(f"{group}.")]
    if name and members:
        meant = _FOREIGN_NAMES[name] if _FOREIGN_NAMES.get(name) in members else closest(name, members)
        return f"; did you mean '{group}.{meant}'?" if meant else f"; {group} has {', '.join(members)}."
    similar = did_you_mean(group, OPTION_NAMES) or did_you_mean(written, _PARSERS)
    return similar or f"; it has {', '.join(OPTION_NAMES)}."


def set_option(route: Route, key: str, text: str) -> None:
    """Set an option, or add an item to one that is a list. Raise ValueError for an unknown key or a wrong value."""
    check_key(key)
    group, _, header = key.partition(".")
    if group not in HEADER_KEYS:
        for item in _items(key, text):
            _set_value(route, key, item)
    elif _letters(header) in map(_letters, GUARDS):
        raise ValueError(f"{header} would be a header here, and guard nothing; put it next to {group}.")
    else:
        getattr(route, group)[header] = text


def _letters(key: str) -> str:
    return re.sub("[-_]", "", key.lower()).rstrip("es")


def _items(key: str, text: str) -> list[str]:
    if key not in _COMMA_LISTS:
        return [text]
    comma = ", *(?=/)" if key == "strip_prefix" else ","  # a path may have a comma
    return [item.strip() for item in re.split(comma, text)]


def _set_value(route: Route, key: str, text: str) -> None:
    if text.lower() in _DEFAULT_WORDS.get(key, ()):
        return
    if not text:  # an unset variable must not lift a restriction
        raise ValueError(f"{key} is empty; give it a value, or remove it.")
    if key in ("strip_prefix", "sticky_cookie"):
        text = _SWITCHES.get(text.lower(), text)
    if key == "strip_prefix" and text in ("true", "false"):
        route.strip_prefixes.extend([_own_prefix(route)] if text == "true" else [])
    elif key.startswith("rewrites."):
        set_rewrite_option(route, key, text)
    else:
        _store(route, _FIELDS.get(key, key), _PARSERS[key](text))


def _store(route: Route, path: str, value: Any) -> None:
    parent, _, name = path.rpartition(".")
    message = getattr(route, parent) if parent else route
    field = message.DESCRIPTOR.fields_by_name[name]
    if field.is_repeated:
        getattr(message, name).append(value)
    elif field.message_type is not None:
        getattr(message, name).MergeFrom(value)
    else:
        setattr(message, name, value)


def _own_prefix(route: Route) -> str:
    if not route.path.rstrip("/"):
        raise ValueError("strip_prefix has nothing to remove; give the route a path, or name the prefix.")
    return route.path.rstrip("/")


def _number(what: str, least: int, most: int, text: str) -> int:
    if not re.fullmatch(r"-?[0-9]{1,10}", text) or not least <= int(text) <= most:
        raise ValueError(f"{text[:80]!r} is not a {what}: write a whole number from {least} to {most}.")
    return int(text)


_port = partial(_number, "port", 1, 65535)
_requests = partial(_number, "number of requests", 1, 10**9)


def _rate(text: str) -> RateLimit:
    """Parse `100`, `100/m` or `100/10s`."""
    requests, slash, period = text.partition("/")
    length = parse_duration(f"1{period}" if period.isalpha() else period) if slash else None
    return RateLimit(requests=_requests(requests), period=length)


def _redirect(url: str) -> RouteRedirect:
    """Redirect to the same path of another site, unless the URL names a page."""
    return RouteRedirect(url=url, keep_path=not {"/", "?", "#"}.intersection(url.partition("://")[2]))


_PARSERS: dict[str, Callable[[str], Any]] = {
    "host": normalize_host,
    "hosts": normalize_host,
    "port": _port,
    "path": str,
    "path_match": lambda word: parse_choice(Route.PathMatch, word, "path_match"),
    "conditions": str,
    "all_subdomains": parse_bool,
    "priority": partial(_number, "priority", -(10**9), 10**9),
    "protocol": lambda word: parse_choice(Route.Protocol, word, "protocol"),
    "schemes": lambda word: parse_choice(Route.Schemes, word, "choice of schemes"),
    "certificate_secret": str,
    "cluster_certificate": parse_bool,
    "strip_prefix": str,
    "add_prefix": str,
    "bare_prefix": parse_bool,
    "redirect": _redirect,
    "redirect.url": _redirect,
    "redirect.keep_path": parse_bool,
    "redirect.permanent": parse_bool,
    "redirect.by_method": parse_bool,
    "cors.origins": parse_origin,
    "cors.origin_patterns": str,
    "cors.methods": str.upper,
    "cors.headers": str,
    "cors.expose_headers": str,
    "cors.credentials": parse_bool,
    "cors.max_age": parse_duration,
    "cors.omit_vary": parse_bool,
    "cors.after_login": parse_bool,
    "basic_auth.users": str,
    "basic_auth.secret": str,
    "basic_auth.realm": str,
    "forward_auth": lambda address: ForwardAuth(address=address),
    "forward_auth.address": str,
    "forward_auth.sign_in_page": str,
    "forward_auth.timeout": parse_duration,
    **dict.fromkeys(_AUTH_LISTS, str),
    "allowed_addresses": str,
    "sticky_cookie": lambda name: {"true": DEFAULT_COOKIE, "false": ""}.get(name, name),
    "max_body_size": parse_size,
    "rate_limit": _rate,
    "rate_limit.requests": _requests,
    "rate_limit.period": parse_duration,
    "response_timeout": parse_duration,
    "idle_timeout": parse_duration,
    "hold": parse_duration,
    "compress": parse_bool,
    "error_page": lambda path: ErrorPage(file=path),
}
#: The keys at the top of a route's mapping.
OPTION_NAMES = (*dict.fromkeys(key.partition(".")[0] for key in _PARSERS), *HEADER_KEYS, "rewrites")


def route_text(route: Route) -> str:
    """Return a route on one line, much as a flag has it, without the hashes of passwords."""
    options = to_data(without_hashes(route), with_empty=False)
    if route.error_page.content:  # the checksum tells two versions of a file apart
        options["error_page"] = f"{route.error_page.file}#{zlib.crc32(route.error_page.content):08x}"
    host, *options["hosts"] = route.hosts or [""]
    scheme = f"{options.pop('schemes')}://" if route.schemes == Route.SCHEMES_HTTP else ""
    port = f":{options.pop('port')}" if route.port else ""
    address = f"{scheme}{host}{port}{options.pop('path', '')}"
    texts = (text for field, value in options.items() for text in _texts(KEYS_OF_FIELDS.get(field, field), value))
    return ",".join([address, *texts])


def _texts(key: str, value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _texts(f"{key}.{name}", inner)
    elif key == "rewrites":
        yield from _texts(key, dict(enumerate(value, 1)))
    elif isinstance(value, list):
        yield from (f"{key}={item}" for item in value)
    else:
        yield key if value is True else f"{key}={value}"
