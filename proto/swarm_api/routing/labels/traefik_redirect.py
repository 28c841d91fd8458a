"""Traefik's redirectregex, where it depends on the host alone, as in redirects to and from www."""

import re

from swarm_api.routing.labels.options import Options
from swarm_api.routing_pb2 import RouteRedirect

#: The expressions that treat all paths alike. They have one repetition at most, so they are quick to match.
_OF_HOSTS = re.compile(
    r"\^?(?:(?:https?|https\?|\(https\?\)|\((?:\?:)?http\|https\))://"
    r"(?:\((?:\?:)?www\\?\.\)\??)?(?:[a-z0-9-]|\\?\.)*(?:/\??)?)?(?:(?:\(/?\.[*+]\)|\.[*+])\$?)"
)
_GROUP = re.compile(r"\$\{([0-9])\}|\$([0-9])")
_MAX_LENGTH = 300
_ANY_PATH = "/\0"


class HostRedirect:
    """A redirect of whole hosts. Any other expression raises ValueError, since it may hide a path."""

    def __init__(self, options: Options) -> None:
        pattern = options.take("regex").replace("\\/", "/")
        self._replacement = options.take("replacement")
        self._is_permanent = options.flag("permanent")
        if max(len(pattern), len(self._replacement)) > _MAX_LENGTH or not _OF_HOSTS.fullmatch(pattern):
            raise ValueError(r"redirectregex is supported only for whole hosts, as in ^https?://www\.(.+)")
        self._pattern = re.compile(pattern)

    def of(self, origin: str) -> RouteRedirect | None:
        """Return the redirect of the requests for `SCHEME://HOST`, if they have one."""
        found = self._pattern.match(origin + _ANY_PATH)
        if found is None:
            return None
        groups = dict(enumerate((found[0], *found.groups(""))))
        url = _GROUP.sub(lambda number: groups.get(int(number[1] or number[2]), ""), self._replacement)
        if url == origin + _ANY_PATH:
            return None
        keeps_path = url.endswith(_ANY_PATH)
        return RouteRedirect(url=url.removesuffix(_ANY_PATH), keep_path=keeps_path, permanent=self._is_permanent)
