"""What becomes of the router labels in other people's compose files: `bench.compose_corpus --routes`."""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from swarm_api.compose import ComposeError
from swarm_api.routing.labels import has_router_labels, read_labels
from swarm_api.specs_pb2 import ServiceSpec

_MENTION = re.compile(rb"traefik\.(enable|http|tcp|udp|frontend)|caddy(_\d+)?\.reverse_proxy|VIRTUAL_HOST")
_OWN_NAME = re.compile(r"(routers|services|middlewares)\.[^. ]+")


def print_routes(paths: Iterable[Path], services_of: Callable[[Path], Sequence[ServiceSpec]]) -> None:
    """Print how many files have each outcome, why some are not routed, and the commonest warnings."""
    outcomes: Counter[str] = Counter()
    warnings: Counter[str] = Counter()
    for path in paths:
        if not _MENTION.search(path.read_bytes()):
            continue
        try:
            services = services_of(path)
        except ComposeError as error:
            outcome, reasons = "refused", list(error.problems[:1])
        else:
            if not any(map(has_router_labels, services)):
                continue
            outcome, reasons = _outcome(services)
        outcomes[outcome] += 1
        if outcome == "routed":
            warnings.update({_OWN_NAME.sub(r"\1.*", reason) for reason in reasons})
        else:
            print(f"{outcome}: {'/'.join(path.parts[-2:])}", *dict.fromkeys(reasons), sep="\n      ")
    for title, counts in (("Warnings of routed files", warnings), (f"{outcomes.total()} files with labels", outcomes)):
        print(f"{title}:", *(f"{count:4}  {text}" for text, count in counts.most_common(15)), sep="\n")


def _outcome(services: Sequence[ServiceSpec]) -> tuple[str, list[str]]:
    if any(port.published_port in (80, 443) for spec in services for port in spec.endpoint.ports):
        return "own router", []
    readings = [read_labels(spec, services) for spec in services]
    routes = [found for reading in readings for found in reading.routes]
    if closed := [found.closed for found in routes if found.closed]:
        return "closed" if len(closed) == len(routes) else "partly closed", closed
    return "routed" if routes else "no route", [warning for reading in readings for warning in reading.warnings]
