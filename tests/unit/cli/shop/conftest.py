"""Each test gets a shop of its own. A situation is brought about once, and copied after that."""

import shutil
import socket
import tempfile
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path

import pytest

from tests.unit.cli.shop.running import HEALTHY, Shop

EXAMPLE = Path(__file__).parents[4] / "examples" / "shop"
_VARIABLES = {"DB_PASSWORD": "hush", "SIGNING_KEY": "hush-hush", "STAFF": "ann:$6$salt$" + "x" * 86}
_saved = {}


@pytest.fixture
def project(tmp_path_factory, monkeypatch):
    """A fresh copy of the example as the current folder. Its path is always the same, since a stack remembers it."""
    folder = tmp_path_factory.getbasetemp() / "example-shop"
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(EXAMPLE, folder)
    (folder / "text").write_text("long enough for a passphrase\n")
    monkeypatch.chdir(folder)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{folder}/no-engine")
    monkeypatch.setenv("DOCKER_CONFIG", str(folder / "docker"))
    for name in ("DOMAIN", "RECEIPTS"):
        monkeypatch.delenv(name, raising=False)
    for name, value in _VARIABLES.items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def shop_in(project, patient_client, swarm, monkeypatch):
    """Returns the shop in a situation."""
    # These nodes report neither paused containers nor floating addresses.
    monkeypatch.setattr("swarm_manager.relay.signals._REPORT_TIMEOUT_S", 0)
    monkeypatch.setattr(import_module("swarm_cli.commands.route.address"), "_WAIT_S", 0)

    def start(stack):
        folder = stack.enter_context(tempfile.TemporaryDirectory())  # a socket's path has to be short
        shop = Shop(swarm, Path(folder))
        stack.callback(shop.stop)
        return shop

    def saved(situation):
        if situation not in _saved:
            with ExitStack() as stack:
                shop = start(stack)
                if situation == HEALTHY:
                    shop.set_up()
                else:
                    shop.load(saved(HEALTHY))
                    shop.get_into(situation)
                _saved[situation] = shop.save()
        return _saved[situation]

    def load(situation):
        shop = start(shops)
        shop.load(saved(situation))
        return shop

    with ExitStack() as shops:
        yield load


@pytest.fixture(scope="module")
def closed_port():
    """A port of loopback that the test holds, and that refuses connections."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield held.getsockname()[1]
