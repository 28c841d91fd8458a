"""A release has to keep each module without `_`, so new ones exist only where the manual offers them to users."""

import re
from fnmatch import fnmatchcase
from functools import cached_property

import swarm_api
from swarm_api.client import Client
from swarm_api.client.access import Access, Endpoint

from testbed.layout import CHECKOUT
from testbed.releases import PREVIOUS_VERSION
from tests.released.records import RECORDS
from tests.released.surface.facts import from_text
from tests.released.surface.library import public_modules

MANUAL = (CHECKOUT / "docs/reference/python.md").read_text()


def unannounced_modules():
    released = from_text((RECORDS / PREVIOUS_VERSION / "surface.txt").read_text())
    section = MANUAL.partition("## What to import")[2].partition("\n## ")[0]
    offered = re.findall(r"`(swarm_api\.[\w.*]+)`", section)
    new = [module for module in public_modules() if f"python {module}" not in released]
    return {module for module in new if not any(fnmatchcase(module, pattern) for pattern in offered)}


def test_a_new_module_is_inner_or_meant_for_users():
    assert not unannounced_modules(), "begin its name with _, or list it in docs/reference/python.md"


def test_only_inner_and_generated_modules_pass_unannounced(tmp_path, monkeypatch):
    before = unannounced_modules()
    for name in ("helper", "_helper", "later_pb2", "later_pb2_grpc"):
        (tmp_path / f"{name}.py").touch()
    monkeypatch.setattr(swarm_api, "__path__", [*swarm_api.__path__, str(tmp_path)])
    assert unannounced_modules() - before == {"swarm_api.helper"}


def test_the_manual_names_each_attribute_of_the_client(tmp_path):
    lazy = [name for name, value in vars(Client).items() if isinstance(value, cached_property)]
    with Client(Access((Endpoint(f"unix:{tmp_path}/unused.sock"),))) as client:
        names = {name for name in (*vars(client), *lazy) if not name.startswith("_")}
    assert {name for name in names if f"`{name}`" not in MANUAL} == {"connection"}
