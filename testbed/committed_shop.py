"""examples/shop as a repository holds it, without health checks and update settings, and commits that break it.

A commit is its files. The shop of one that works answers with the commit's version in the header X-Version.
"""

from __future__ import annotations

import os
from pathlib import Path

import yaml

from testbed.host import Host
from testbed.images.catalogue import SHOP_IMAGES
from testbed.layout import CHECKOUT
from testbed.visitor import FAILURES, Visitor

IMAGES = (*SHOP_IMAGES, "rnn-front:1")
SITE = "http://committed.localhost"
#: The flags of `stack follow` that give the compose file its variables.
VARIABLES = ("-e", "DB_PASSWORD=hush", "-e", "SIGNING_KEY=hush")

_EXAMPLE = CHECKOUT / "examples" / "shop"
_DOCKERFILE = "FROM shop:local\nCOPY schema.sql shop.py /app/\n"  # the hosts reach no mirror of Debian
_SERVE = "def serve() -> None:\n"
_NO_SETTINGS = "update_config: {}"
_EDITS = {
    "does not load": [("compose.yaml", "services:", "services: [")],
    "does not build": [("app/Dockerfile", "COPY", "RUN false\nCOPY")],
    "crashes": [("app/shop.py", _SERVE, f"{_SERVE}    sys.exit(1)\n")],
    "never listens": [
        ("app/shop.py", _SERVE, f"{_SERVE}    signal.pause()\n"),
        ("compose.yaml", _NO_SETTINGS, "update_config: {x-listen-timeout: 15s}"),  # instead of three minutes
    ],
    "fails its migration": [("app/schema.sql", "create table", "create tabel")],
}
FLAWS = tuple(_EDITS)


def files(version: int, flaw: str = "", build_s: int = 0) -> dict[str, str]:
    """Return the files of a commit. It is broken by one of FLAWS, if given, and its build pauses for `build_s`."""
    texts = {name: (_EXAMPLE / name).read_text() for name in ("app/shop.py", "app/schema.sql", "receipts.conf")}
    texts["app/shop.py"] = texts["app/shop.py"].replace('VERSION = "1"', f'VERSION = "{version}"')
    texts["app/Dockerfile"] = _DOCKERFILE + (f"RUN sleep {build_s}\n" if build_s else "")
    texts["compose.yaml"] = _compose_file()
    edits = _EDITS[flaw] if flaw else []
    for name, old, new in edits:
        texts[name] = texts[name].replace(old, new, 1)
    return texts


def served_version(visitor: Host, node: Host, *, orders: bool = False) -> int | None:
    """Return the version that answers through a node, or None. An order also needs the database and the receipts."""
    url, body = (f"{SITE}/orders", b"teapot") if orders else (SITE, None)
    try:
        with Visitor(visitor, Path(os.devnull)).connect(url, node, timeout_s=10) as connection:
            answer = connection.ask(body=body)
    except FAILURES:
        return None
    return int(answer.headers["X-Version"]) if answer.is_ok() else None


def _compose_file() -> str:
    services = yaml.safe_load((_EXAMPLE / "compose.yaml").read_text())["services"]
    del services["report"]  # its schedule is a `deploy` key
    for service in services.values():
        for key in ("healthcheck", "deploy", "expose"):
            service.pop(key, None)
    services["db"]["image"] = "shop-db:local"
    services["receipts"] |= {"image": "rnn-front:1", "volumes": ["receipts:/receipts"]}
    services["web"] |= {
        "image": "committed-app",
        "x-routes": [f"{SITE}:8000"],
        "deploy": {"replicas": 2, "update_config": {}},
    }
    wait = "until python3 -c 'import shop; shop.query(\"select 1\")' 2>/dev/null; do sleep 1; done"
    services["migrate"] |= {
        "image": "committed-app",
        "command": ["sh", "-c", f"{wait}; exec python3 shop.py migrate"],
        "depends_on": ["db"],
    }
    project = {
        "services": services,
        "volumes": {"data": {}, "receipts": {}},
        "configs": {"receipts": {"file": "receipts.conf"}},
        "secrets": {name: {"environment": name.upper()} for name in ("db_password", "signing_key")},
    }
    return yaml.safe_dump(project)
