"""A volume and a data folder come back from a target, on real engines and with restic."""

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.swarm import Swarm

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]

DEADLINE_S = 120
_FILE = """\
services:
  files:
    image: busybox:local
    command: sleep 1d
    init: true
    volumes:
      - data:/data
      - {type: bind, source: /var/lib/shop, target: /folder, x-backup: true, bind: {create_host_path: true}}
volumes:
  data: {x-backup: true}
"""


def test_data_move_from_a_lost_node_whose_copy_stays_aside(testbed: Testbed):
    swarm = Swarm(testbed.renew(2, ["busybox:local"]), managers=1)
    swarm.form()
    new, old = swarm.hosts

    def cli(*words: str) -> str:
        return swarm.cli(*words, timeout_s=DEADLINE_S).stdout

    def in_task(host: Host, script: str, expected: str) -> None:
        command = ["sh", "-c", f"docker exec $(docker ps -qf name=app_files) sh -c '{script}'"]
        swarm.wait(lambda: host.run(command).stdout.split() == expected.split(), script, DEADLINE_S)

    def in_volume(host: Host, name: str) -> str:
        return host.run(["docker", "run", "--rm", "-v", f"{name}:/data", "busybox:local", "cat", "/data/f"]).stdout

    (target := new.folder / "target").mkdir()
    (passphrase := new.folder / "passphrase").write_text("a long passphrase")
    cli("backup-target", "add", "shared", str(target), "--passphrase-file", str(passphrase))
    (file := new.folder / "compose.yaml").write_text(_FILE)
    old.run(["mkdir", "-p", "/var/lib/shop/uploads"])
    cli("-p", "app", "-f", str(file), "up")
    in_task(old, "echo saved | tee /data/f /folder/f", "saved")
    cli("backups", "run")
    in_task(old, "echo later | tee /data/f /folder/f; sync", "later")
    old.power_off()
    swarm.wait_ready(1, DEADLINE_S)

    cli("backups", "restore", "--from-node", old.name, "--yes")
    in_task(new, "cat /data/f /folder/f", "saved saved")

    testbed.power_on(old)
    swarm.wait_ready(2, DEADLINE_S)
    cli("-p", "app", "-f", str(file), "up")
    assert in_volume(old, "app_data") == "later\n"
    assert old.name in cli("volume", "ls")

    in_task(new, "echo wrong | tee /data/f /folder/f", "wrong")
    cli("backups", "restore", "/var/lib/shop", "--alone", "--yes")
    in_task(new, "cat /data/f /folder/f", "wrong saved")

    cli("-p", "app", "-f", str(file), "down", "-v")
    cli("backups", "restore", "app_data", "--alone", "--yes")
    cli("-p", "app", "-f", str(file), "up")
    in_task(new, "cat /data/f", "saved")
    assert cli("backups", "test").count("is whole") == 2
