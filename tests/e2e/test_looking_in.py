"""The commands of the pages about containers, logs and events run as they are written, on a terminal."""

import re
import sys
import tarfile
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.images.catalogue import TEST_IMAGES
from testbed.swarm import Swarm
from tests import manual
from tests.e2e.terminal import on_terminal

pytestmark = pytest.mark.soak

IMAGE = "busybox:local"
SERVE = "trap : HUP; mkdir -p /srv /var/log; touch /var/log/app.log; while :; do echo tick; sleep 0.5; done"
SHOP = f"""
name: shop
services:
  front: {{image: "{IMAGE}", command: [sh, -c, "{SERVE}"]}}
  web: {{image: "{IMAGE}", command: [sh, -c, "{SERVE}"]}}
"""
CTRL_C = "\x03"
#: Commands that do not end by themselves: what they show, and the keys that end them.
ENDLESS = {
    r"exec -it .*": ("# ", "exit\r"),
    r"attach .*|.*logs -f .*": ("tick", CTRL_C),
    r"top": ("Ready", "q"),
    r"stats": (r"web\.2", CTRL_C),
    r"port-forward .*": ("Forwarding from", CTRL_C),
    r"events( --since 2h)?": ("was updated", CTRL_C),
}


@pytest.fixture(scope="module")
def swarm(testbed: Testbed) -> Swarm:
    cluster = Swarm(testbed.renew(3, TEST_IMAGES), managers=1)
    cluster.form()
    return cluster


@pytest.fixture(scope="module")
def folder(swarm: Swarm, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files and the services that the pages name."""
    made = tmp_path_factory.mktemp("pages")
    (made / "site").mkdir()
    (made / "site" / "compose.yaml").write_text(SHOP)
    (made / "program").write_text("#!/bin/sh\necho done\n")
    swarm.cli("stack", "deploy", "-c", made / "site" / "compose.yaml", "shop")
    swarm.cli("config", "create", "program", made / "program")
    for name, program in (("web", "/manage.py"), ("db", "/bin/pg_dump")):
        flags = ("--config", f"source=program,target={program},mode=0755", "--env", "TIER=a", "--log-opt", "env=TIER")
        swarm.cli("service", "create", "--name", name, "--replicas", "2", *flags, IMAGE, "sh", "-c", SERVE)
    return made


def commands(*pages: str) -> list[str]:
    blocks = (block for page in pages for block in manual.read(page).split("```")[1::2])
    return [line.partition("  #")[0].strip() for block in blocks for line in block.splitlines() if "swarm-cli " in line]


@pytest.mark.parametrize("line", commands("use/logs.md#read-logs", "use/containers.md", "operate/monitoring.md#events"))
def test_a_documented_command_runs(swarm: Swarm, folder: Path, line: str) -> None:
    place = folder / "site" if line.startswith("swarm-cli logs") else folder
    shown, keys = next((end for one, end in ENDLESS.items() if re.fullmatch(f"swarm-cli ({one})", line)), ("", ""))
    news = "while swarm-cli node update --label-add a=$RANDOM n1 >/dev/null; do :; done &"
    script = f"cd {place}; trap : INT; {news if 'updated' in shown else ''} {line}; echo exit code $?.; read"
    with on_terminal(swarm.hosts[0], "bash", "-o", "pipefail", "-c", script) as terminal:
        terminal.expect(shown)
        terminal.type(keys)
        said = terminal.expect(r"exit code \d+\.")
    assert said.endswith((b" 0.", b" 130.") if keys == CTRL_C else b" 0."), said


@pytest.mark.usefixtures("folder")
def test_details_are_those_of_the_log_driver(swarm: Swarm) -> None:
    assert swarm.cli("task", "logs", "--details", "--no-prefix", "-n", "1", "web.1").stdout == "TIER=a tick\n"


def test_a_bundle_has_the_log_and_the_network_of_each_node(swarm: Swarm, tmp_path: Path) -> None:
    swarm.cli("debug", "bundle", "-o", tmp_path / "bundle.tar.gz")
    with tarfile.open(tmp_path / "bundle.tar.gz") as bundle:
        texts = {entry.name: bundle.extractfile(entry).read().decode() for entry in bundle}
    for host in swarm.hosts:
        assert '"event"' in texts[f"bundle/logs/{host.name}/worker.log"]
        assert re.search(
            rf"(?s)inet {host.address}/24.*nft list ruleset.*table", texts[f"bundle/network/{host.name}.txt"]
        )


def test_a_pull_is_among_the_events(swarm: Swarm) -> None:
    host, image = swarm.hosts[1], "127.0.0.1:5000/empty:1"
    host.spawn([sys.executable, Path(__file__).with_name("registry.py"), "5000"], host.folder / "registry.log")
    swarm.wait(lambda: bool(host.run(["curl", "-s", "http://127.0.0.1:5000/v2/"]).stdout), "the registry", 60)
    swarm.cli("service", "create", "-d", "--name", "pulled", "--constraint", "node.hostname == n2", image, "none")
    ask = ("events", "--since", "1h", "--until", "0s", "-f", "event=pull-start,pull", "--format", "jsonpath=.message")
    pull_events = [f"task pulled.1 on n2 {words} its image: {image}" for words in ("pulls", "has pulled")]
    swarm.wait(lambda: swarm.cli(*ask).stdout.splitlines() == pull_events, "the events of the pull", 60)
    swarm.cli("service", "rm", "pulled")
