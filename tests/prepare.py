"""Fills the caches that tests would otherwise fill next to running clusters, and within their own time limits."""

import sys
from collections.abc import Callable
from functools import partial

from testbed import artifacts, clients, engine_versions, haproxy, roots
from testbed.errors import TestbedError
from tests.engines import STABLE

STEPS: dict[str, Callable[[], object]] = {
    f"Docker {STABLE}": partial(engine_versions.fetch, STABLE),
    **{f"HAProxy ({release})": partial(haproxy.program, release) for release in haproxy.STABLE_RELEASES},
    "a root of Debian": partial(roots.layers, "bookworm", roots.ENGINE_AND_DEPENDENCIES),
    "docker compose": partial(clients.compose, 2),
    "Traefik": clients.traefik,
    "docker buildx": clients.buildx,
    "docker-py's tests": clients.docker_py,
    "the Debian package": artifacts.deb,
}


def main() -> None:
    for name, make in STEPS.items():
        sys.stderr.write(f"{name}\n")
        try:
            make()
        except TestbedError as error:  # the tests that need it report that; the others can run
            sys.stderr.write(f"{name} is missing: {error}\n")


if __name__ == "__main__":
    main()
