"""The cluster of one node that each release makes for its record, and the commands whose JSON output is kept.

Only add to it: the records of earlier releases are compared with what it gives today.
"""

import json
import shlex
from typing import Any

from testbed.host import Host
from testbed.process import checked
from testbed.swarm import Swarm

IMAGE = "busybox:local"
#: A record must open on any host, whatever its address.
ADDRESS = "127.0.0.1"
SECRET = "test data, and no secret"  # also the backup's passphrase
_COMPOSE = """
services:
  web:
    image: busybox:local
    command: sh -c 'echo begun; exec httpd -f'
    init: true
    ports: ["8080:80"]
    networks: [back]
    depends_on: [db]
    configs: [site]
  db:
    image: busybox:local
    command: httpd -f
    init: true
    networks: [back]
    volumes: ["data:/data"]
networks: {back: {}}
volumes: {data: {}}
configs: {site: {content: site=1}}
"""
_IDLE = f"--init {IMAGE} sh -c 'echo begun; exec sleep 9999'"
_WRITES = f"""
cluster update --cert-expiry 87600h --task-history-limit 7 --strategy binpack
node update --label-add zone=a n1
network create --subnet 10.77.0.0/24 --label team=x lan
secret create -l k=v token /run/shop/secret
config create -l k=v conf /run/shop/compose.yaml
service create --name api --network lan --secret token --config conf -e A=1 --update-monitor 1s {_IDLE}
recover --force-new-cluster --even-with-quorum --yes
rejoin --from-own-data
service update --env-add B=2 api
service update --route-add api.test api
service create -d --name agent --mode global --constraint node.labels.zone==b --limit-memory 64M {_IDLE}
service create -d --name leap --mode replicated-job --schedule '0 3 29 2 *' --time-zone Europe/Berlin {_IDLE}
service create -d --name elastic --replicas 0 --autoscale-min 2 --autoscale-max 4 --autoscale-cpu 0.5 {_IDLE}
stack deploy -c /run/shop/compose.yaml shop
role create restarter --allow 'get,update service web-*'
group create team --role restarter --namespace shop
user create alice --role viewer --group team
join-token create --uses 2
cluster update --insecure-registry-add 127.0.0.1:5000
cluster update --namespace shop --max-services 50 --max-replicas 100 --max-state-size 50m
context create laptop
""".strip().splitlines()  # `recover` writes a snapshot, and `rejoin` gets the node a certificate that lasts

#: These show what users have stored.
STORED = (
    "cluster inspect",
    "node ls",
    "service ls",
    "service history api",
    "network ls",
    "secret ls",
    "config inspect conf",
    "stack ls",
    "stack history shop",
    "stack history blog",
    "stack history notes",
    "stack history album",
    "stack follow blog",
    "volume ls",
    "user ls",
    "group ls",
    "role ls",
    "context show laptop",
    "alert channel ls",
    "backup-target inspect",
    "backups ls site_files site_rows",
    "backups ls depot_stock",
    "route acme",
    "route config",
    "sso show",
)
_EXIT_USAGE = 2


class Sample:
    """The sample cluster's host."""

    def __init__(self, host: Host, *, may_lack_commands: bool = False) -> None:
        self.host, self.swarm = host, Swarm([host])
        self._may_lack_commands = may_lack_commands
        host.run(["mkdir", "-p", "/run/shop"])
        host.run(["tee", "/run/shop/compose.yaml"], stdin=_COMPOSE)
        host.run(["tee", "/run/shop/secret"], stdin=SECRET)

    def make(self) -> None:
        """Make the cluster with whatever Raftswarm the host has."""
        knows_encryption = "--overlay-encryption" in self.run("init --help")
        self.run(f"init --advertise-addr {ADDRESS} {'--overlay-encryption off' if knows_encryption else ''}")
        for line in _WRITES:
            self.swarm.wait(lambda: "Ready" in self.run("node ls"), "a ready node", 60)  # 0.1.0 has other JSON
            self.run(line)

    def run(self, line: str) -> str | None:
        """Return the output of a command of swarm-cli; None if an old release does not know it."""
        done = self.swarm.cli(*shlex.split(line), check=False)
        if self._may_lack_commands and done.returncode == _EXIT_USAGE:
            print(f"skipped '{line}': {done.stderr.strip().splitlines()[-1]}")
            return None
        return checked(done, f"swarm-cli {line}").stdout

    def listing(self, line: str) -> Any:
        """Return the JSON output of a command."""
        output = self.run(f"--format json {line}")
        if output is None:
            return None
        return json.loads(output)
