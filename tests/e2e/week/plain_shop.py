"""A twin of examples/shop as most people would write it: without health checks and `deploy` keys.

Each deploy is judged by a visitor's orders: a site that answered before a deploy answers after it, and exit code 0
means that the new release answers.
"""

import json
import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

import yaml

from testbed.visitor import Visitor
from tests.e2e.week.play import Week
from tests.e2e.week.shop import EXAMPLE

_IMAGE = "shop:local"


@dataclass(frozen=True)
class Release:
    """What differs between the twin's deploys. `prelude` is a shell command that runs before the server."""

    name: str = "first"
    image: str = _IMAGE
    prelude: str = "true"
    migration: str = "until python3 shop.py migrate; do sleep 1; done"
    address: str = "0.0.0.0"
    port: int = 8000
    published_port: int = 8300
    host: str = "plain.localhost"
    network: str = "default"
    service: str = "web"


class PlainShop:
    """Runs next to the shop. It is deployed on entry, and removed if all has held."""

    def __init__(self, week: Week) -> None:
        self._week = week
        self._live = Release()
        self._file = week.premises.folder / "plain.yaml"
        self._visitor = Visitor(week.premises.outside, Path(os.devnull))

    def __enter__(self) -> Self:
        self._up(self._live, exit_code=0)
        self._week.judge.eventually(self._takes_orders)
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        if error_type is None:
            self._week.shop.cli("-f", self._file, "down", "--volumes", "--remove-orphans")

    def release(self, name: str, **changes: Any) -> None:
        """Deploy a good release, which must answer as soon as the command has ended."""
        self._live = replace(self._live, name=name, **changes)
        self._up(self._live, exit_code=0)
        self._takes_orders()

    def fail_to_release(self, name: str, **changes: Any) -> None:
        """Deploy a bad release. The one before it must answer again without a further command."""
        self._up(replace(self._live, name=name, **changes), exit_code=1)
        self._week.judge.eventually(self._takes_orders)

    def _up(self, release: Release, exit_code: int) -> None:
        secret = self._file.with_suffix(".secret")
        secret.write_text("hush")
        self._file.write_text(json.dumps(_project(release, secret)))
        done = self._week.shop.cli("-f", self._file, "up", "--remove-orphans", check=False)
        assert done.returncode == exit_code, f"'up' of {release} exited with {done.returncode}: {done.stderr}"

    def _takes_orders(self) -> None:
        """Order by the route and by the published port of each node. An order needs the names of both stores."""
        live = self._live
        for site in (live.host, f"{live.host}:{live.published_port}"):
            for node in self._week.premises.hosts:
                with self._visitor.connect(f"http://{site}/orders", node, timeout_s=15) as connection:
                    answer = connection.ask(body=b"teapot")
                assert answer.is_ok(), f"{site} answers {answer.status} via {node.name}, for {live}"
                assert answer.headers["X-Version"] == live.name


def _project(release: Release, secret: Path) -> dict[str, Any]:
    services = yaml.safe_load((EXAMPLE / "compose.yaml").read_text())["services"]
    del services["report"]  # its schedule is a `deploy` key
    for service in services.values():
        for key in ("healthcheck", "deploy", "build", "expose"):
            service.pop(key, None)
        service["networks"] = [release.network]
    services["receipts"]["volumes"] = ["receipts:/receipts"]
    services["migrate"] |= {"image": _IMAGE, "command": ["sh", "-c", release.migration], "depends_on": ["db"]}
    edits = f's/^VERSION = .*/VERSION = "{release.name}"/; s/"", 8000/"{release.address}", {release.port}/'
    script = f"{release.prelude}; sed '{edits}' shop.py > /tmp/shop.py; exec python3 /tmp/shop.py serve"
    services[release.service] = services.pop("web") | {
        "image": release.image,
        "command": ["sh", "-c", script],
        "ports": [f"{release.published_port}:{release.port}"],
        "x-routes": [f"http://{release.host}:{release.port}"],
    }
    return {
        "name": "plain",
        "services": services,
        "networks": {release.network: {}},
        "volumes": {"data": {}, "receipts": {}},
        "configs": {"receipts": {"file": str(EXAMPLE / "receipts.conf")}},
        "secrets": {name: {"file": str(secret)} for name in ("db_password", "signing_key")},
    }
