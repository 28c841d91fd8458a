"""Raftswarm on fresh machines, by the commands that docs/start/install.md prints."""

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed import artifacts
from testbed.cluster import in_parallel
from testbed.host import Host
from testbed.images import archive, catalogue, recipe
from testbed.layout import CHECKOUT
from testbed.machine import Machine
from testbed.swarm import Swarm


def documented(heading: str, page: str = "docs/start/install.md") -> str:
    """The first block of commands below a heading."""
    found = re.search(rf"(?ms)^#+ {heading}\n.*?^```\n(.*?)^```", (CHECKOUT / page).read_text())
    assert found, heading
    return found[1]


def load_example_base(machines: Sequence[Host], folder: Path, names: Sequence[str] = catalogue.EXAMPLE_IMAGES) -> None:
    """In place of a pull and of apt's servers: the example's base image, with its packages and an idle `apt-get`."""
    examples = catalogue.build(names)
    of_packages = (digest for image in examples for digest in image.layers[:2])
    layers = {digest: catalogue.cache_folder() / "layers" / f"{digest}.tar" for digest in of_packages}
    with archive.LayerWriter(folder / "apt.tar") as apt:
        apt.add_file("usr/bin/apt-get", b"#!/bin/sh\n", 0o755)
    layers[apt.digest] = apt.file
    architecture = json.loads(examples[0].config)["architecture"]
    base = archive.image(recipe.DEBIAN, {"Env": [f"PATH={recipe.PATH_VALUE}"]}, list(layers), architecture)
    archive.write_archive(folder / "base.tar", [base], layers)
    in_parallel(lambda machine: machine.engine.load(folder / "base.tar"), machines)


@dataclass(frozen=True)
class Node:
    """A machine, and how Raftswarm gets there."""

    machine: Machine
    release: str
    form: str  # package, wheel or image

    def install(self) -> None:
        self.machine.copy_in(
            {"package": artifacts.deb, "wheel": artifacts.wheel, "image": artifacts.image}[self.form]()
        )
        if self.form == "wheel":
            artifacts.offer_dependencies(self.machine, self.release)
        self.machine.shell(self.installation())

    def installation(self) -> str:
        commands = documented({"package": "Debian package", "wheel": "Wheel", "image": "Container image"}[self.form])
        if self.release == "bookworm":  # Docker 20.10, on a machine that is a container
            return commands.replace("--privileged", documented("With fewer privileges").strip())
        return commands

    def docker_run(self) -> str:
        return "docker run" + self.installation().partition("docker run")[2].partition("docker cp")[0]

    def daemon(self, verb: str) -> None:
        """`start` or `stop` it."""
        self.machine.run(["docker" if self.form == "image" else "systemctl", verb, "raftswarm"])


def form_cluster(machine: Machine) -> str:
    """Run the documented commands, without encryption, which this kernel may lack. Return their output."""
    commands = documented("Form a cluster").replace("swarm-cli init", "swarm-cli init --overlay-encryption off")
    return machine.shell(commands).stdout


def run_the_example(nodes: Sequence[Node]) -> Swarm:
    """Install, form a cluster of managers, and deploy."""
    first, *others = machines = [node.machine for node in nodes]
    in_parallel(lambda machine: nodes[machines.index(machine)].install(), machines)
    catalogue.load(machines)
    join = re.findall(r"swarm-cli join --token .*", form_cluster(first))[-1]
    for machine in others:
        machine.shell(join)
    swarm = Swarm(machines)
    swarm.wait_ready()
    nodes[-1].machine.copy_in(CHECKOUT / "examples/rnn")
    assert '"visits"' in nodes[-1].machine.shell(documented("Run the example")).stdout
    return swarm


def check_removal(node: Node, *, is_last: bool) -> None:
    """Leave the cluster, remove Raftswarm, and assert that nothing of it is left."""
    shell = node.machine.shell
    if node.form == "package":
        assert "run 'swarm-cli leave' first" in shell("apt-get remove -y raftswarm 2>&1", check=False).stdout
    leave, remove = documented(f"Remove the {node.form}").split("\n", 1)
    shell(f"{leave} --force" if is_last else leave)
    if node.form == "package":  # nor does a daemon that cannot start leave its unit enabled
        failed = shell("echo wrong >/etc/raftswarm/raftswarm.toml; swarm-cli init", check=False)
        assert "raftswarm.toml cannot be read" in failed.stderr
        assert shell("systemctl is-enabled raftswarm", check=False).stdout == "disabled\n"
    shell(remove)
    left = shell("find /etc /usr /opt /run /var/lib -xdev -name '*raftswarm*' -o -name 'swarm-*'", check=False)
    assert (left.stdout, shell("pgrep -af 'swarm[-_][wm]|raftswarm/[p]roxy'", check=False).stdout) == ("", "")
    assert node.machine.engine.containers() == []
