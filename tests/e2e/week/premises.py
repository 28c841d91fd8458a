"""The cluster that the shop runs on, and what its engines say without the managers."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.cluster import Testbed
from testbed.engine import task_of
from testbed.host import Host
from testbed.images.catalogue import SHOP_IMAGES
from testbed.swarm import Swarm
from tests.e2e.installing import load_example_base

DEADLINE_S = 180
RECEIPTS = "/var/lib/shop/receipts"  # the hosts share /srv
_STAND_INS = {"postgres:15": "shop-db:local", "nginx:1.27": "rnn-front:1"}
PUBLIC_IMAGES = tuple(_STAND_INS.values())
_IMAGES = (*SHOP_IMAGES, "rnn-front:1")


@dataclass(frozen=True)
class Container:
    """A container that has started. `release` is a label of its image."""

    host: Host
    id: str
    task_id: str
    release: str
    is_ready: bool

    def run(self, *command: str) -> str:
        return self.host.run(["docker", "exec", self.id, *command]).stdout


class Premises:
    """New managers with stand-ins for the shop's public images, a folder as backup target, and a host outside."""

    init_flags: tuple[str, ...] = ()

    def __init__(self, testbed: Testbed, folder: Path, nodes: int = 3, managers: int = 3) -> None:
        self.testbed = testbed
        self.folder = folder
        self.passphrase = folder / "passphrase"
        *self.hosts, self.outside = self._new_hosts(nodes, _IMAGES)
        self._name_stand_ins(self.hosts)
        self.swarm = Swarm(self.hosts, managers)
        self.swarm.form(*self.init_flags)
        self.swarm.cli("cluster", "update", "--node-down-after", "15s")  # a busy machine is no lost one
        self._add_backup_target()

    @property
    def target(self) -> Path:
        """Where we find the files of the backup target."""
        return self.folder / "target"

    def replace(self, lost: Host) -> None:
        """Have a blank machine join in the place of a destroyed one."""
        survivors = self.powered()
        self.testbed.up(len(self.hosts), images=_IMAGES)
        self._name_stand_ins([lost])
        Swarm([*survivors, lost]).form()

    def powered(self) -> list[Host]:
        return [host for host in self.hosts if host.powered()]

    def started(self, service: str, stack: str = "shop") -> list[Container]:
        """Return the service's containers that run or have run."""
        return [
            Container(
                host=host,
                id=listed["Id"],
                task_id=task_of(listed),
                release=listed["Labels"].get("release", ""),
                is_ready=listed["State"] == "running" and not listed["Status"].endswith(("starting)", "(unhealthy)")),
            )
            for host in self.powered()
            for listed in host.engine.containers(everything=True, label=f"swarm.service.name={stack}_{service}")
            if listed["State"] in ("running", "exited")
        ]

    def ready(self, service: str, stack: str = "shop") -> list[Container]:
        return [container for container in self.started(service, stack) if container.is_ready]

    def only(self, service: str) -> Container:
        """Wait for the one container of a service that has data."""
        self.swarm.wait(lambda: bool(self.ready(service)), f"a container of {service}", DEADLINE_S)
        [container] = self.ready(service)
        return container

    def share(self, folder: Path) -> None:
        """Let the nodes see a folder of ours as it is now. Plain hosts always do."""

    def _new_hosts(self, nodes: int, images: Sequence[str]) -> list[Host]:
        """Boot the hosts of the nodes, and then the one outside."""
        return self.testbed.renew(nodes + 1, images)

    def _add_backup_target(self) -> None:
        self.target.mkdir()
        self.passphrase.write_text("a week in the shop")
        self.swarm.cli("backup-target", "add", "shared", self.target, "--passphrase-file", self.passphrase)

    def _name_stand_ins(self, hosts: Sequence[Host]) -> None:
        load_example_base(hosts, self.folder, ["shop:local"])
        for host in hosts:
            name_public_images(host)


def name_public_images(host: Host) -> None:
    """Give the stand-ins the names of the images that a registry would supply."""
    for public, ours in _STAND_INS.items():
        host.run(["docker", "tag", ours, public])
