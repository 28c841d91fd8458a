"""The shop's cluster on fresh machines with systemd and Debian 13, installed as the manual says."""

import json
import shutil
from collections.abc import Sequence
from pathlib import Path

from testbed.cluster import in_parallel
from testbed.host import Host
from testbed.images import catalogue
from testbed.machine import Machine
from tests.e2e.installing import Node
from tests.e2e.week.premises import Premises

_RELEASE = "trixie"
_BACKUPS = "/srv/backups"


class DebianPremises(Premises):
    """Its engines have live-restore, and its backups go to the first machine over SFTP."""

    @property
    def target(self) -> Path:
        return self.hosts[0].path(_BACKUPS)

    def share(self, folder: Path) -> None:
        for machine in self.powered():
            shutil.copytree(folder, machine.path(str(folder)), dirs_exist_ok=True)

    def _new_hosts(self, nodes: int, images: Sequence[str]) -> list[Host]:
        machines = self.testbed.renew_machines([_RELEASE] * nodes)
        in_parallel(_install, machines)
        catalogue.load(machines, images)
        return [*machines, self.testbed.add_laptop()]

    def _add_backup_target(self) -> None:
        first = self.hosts[0]
        first.shell(f"""
            ssh-keygen -q -t ed25519 -N '' -f backup-key
            cat backup-key.pub >>/etc/ssh/authorized_keys
            echo a week in the shop >passphrase
            swarm-cli backup-target add offsite sftp://root@{first.address}{_BACKUPS} --passphrase-file passphrase \\
                --ssh-key-file backup-key --host-key-file /etc/ssh/ssh_host_ed25519_key.pub
        """)


def configure_engine(machine: Machine, *, live_restore: bool) -> None:
    """Write the settings that Docker reads at its next start or reload."""
    settings = {"live-restore": live_restore, "userland-proxy": False}
    machine.path("/etc/docker").mkdir(exist_ok=True)
    machine.path("/etc/docker/daemon.json").write_text(json.dumps(settings))


def _install(machine: Machine) -> None:
    configure_engine(machine, live_restore=True)
    Node(machine, _RELEASE, "package").install()
