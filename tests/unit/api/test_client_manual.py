"""The manual names what the Python client offers."""

from functools import cached_property

from swarm_api.client import Client
from swarm_api.client.access import Access, Endpoint

from testbed.layout import CHECKOUT

MANUAL = (CHECKOUT / "docs/reference/python.md").read_text()


def test_the_manual_names_each_attribute_of_the_client(tmp_path):
    lazy = [name for name, value in vars(Client).items() if isinstance(value, cached_property)]
    with Client(Access((Endpoint(f"unix:{tmp_path}/unused.sock"),))) as client:
        names = {name for name in (*vars(client), *lazy) if not name.startswith("_")}
    assert {name for name in names if f"`{name}`" not in MANUAL} == {"connection"}
