"""The shop, deployed and backed up, and the situations that it gets into."""

import copy
import shlex
import sys
import time
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path

from swarm_api.backup_target_state_pb2 import StateBackup
from swarm_api.client.user_token import read_user_token
from swarm_api.kinds import KINDS
from swarm_api.security.identity import fingerprint
from swarm_manager.core.backups.state_copies import known_snapshots
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.leader.backup_runner import BackupRunner
from swarm_manager.leader.restore_runner import RestoreRunner
from swarm_manager.leader.volume_mover import VolumeMover
from swarm_manager.rpc.auth import LOCAL_ADMIN, USER, Caller

from tests.unit.cli.shop.nodes import ShopNodes, ShopWorker
from tests.unit.served_cluster import ServedCluster, Server, in_background, on_loop

ADMIN, DEPLOYER, VIEWER = "ada", "dora", "vera"
HEALTHY, FAILED_DEPLOY, NODE_DOWN = "healthy", "failed deploy", "node down"
DATA_NODE = "n2"
_STARTED_S = time.time()

#: What commands need to act on besides the shop. `blog` is another team.
_FURNITURE = """
    user create dora --role deployer --namespace shop
    user create vera --role viewer --namespace shop
    cluster update --web on
    cluster update --policy baseline --namespace shop
    group create staff
    role create reader --allow 'get log'
    secret create blog_secret text
    secret create shop_spare text
    config create shop_spare text
    network create shop_spare
    volume create shop_spare
    registry login registry.test -u ann --password-stdin --namespace shop
    backup-target add offsite /backups --passphrase-file text
    route address add 192.0.2.10
    join-token create --uses 1
"""


@dataclass(frozen=True)
class Saved:
    """A situation, from which any number of clusters can go on."""

    snapshot: Snapshot
    now_ns: int
    workers: dict
    cut_off: frozenset
    images: tuple
    files: dict
    certificates: dict


class Shop:
    """Three nodes, with the shop's data on n2. The current folder is a copy of examples/shop."""

    def __init__(self, swarm, folder):
        self._swarm = swarm
        self._folder = folder
        self._user = ADMIN
        self.cluster = cluster = ServedCluster()
        cluster.members["n1"] = replace(cluster.members["n1"], raft_address="127.0.0.1:2378")
        self.nodes = ShopNodes(cluster, folder)
        cluster.nodes.call = self.nodes.call
        self._server = Server(cluster, f"unix:{folder}/manager.sock", authenticate=self._authenticate)
        self._loops = []
        self._certificates = {}

    async def _authenticate(self, peer):
        if self._user == LOCAL_ADMIN.id:
            return LOCAL_ADMIN
        if certificate := self._certificates.get(self._user):
            return Caller(USER, self._user, fingerprint=fingerprint(certificate), proof=certificate)
        return Caller(USER, self._user)

    def lead(self):
        """Start the leader's loops that commands wait for."""
        cluster, nodes = self.cluster, self.nodes
        backups = BackupRunner(cluster, nodes, nodes, lambda: _STARTED_S)  # else one is due at each full hour
        loops = backups, RestoreRunner(cluster, nodes, nodes, lambda: _STARTED_S), VolumeMover(cluster, nodes)
        self._loops = [in_background(loop.run(cluster.term)) for loop in loops]
        self._loops.append(in_background(self._copy_state()))

    async def _copy_state(self):
        """Stand in for the loop that stores the cluster's state with restic."""
        async for _ in self.cluster.follow(self.cluster.snapshot.index, idle_s=0.1):
            view = self.cluster.snapshot
            for target in map(copy_of, view.backup_targets.values()):
                known = known_snapshots(view, target.id)
                if target.state.index < target.state.wanted_index or target.state.known_snapshot_ids != known:
                    target.state.known_snapshot_ids[:] = known
                    target.state.MergeFrom(StateBackup(snapshot_id="state", taken_s=int(time.time()), index=view.index))
                    self.cluster.put(target)

    def stop(self):
        self._server.stop()
        in_background(self.nodes.stop()).result()
        for crashed in [loop for loop in self._loops if not loop.cancel()]:
            crashed.result()

    def run(self, line, user=ADMIN):
        """Run a command line, with the file `text` as its input."""
        self._user = user
        before = sys.stdin
        with Path("text").open() as sys.stdin:
            try:
                return self._swarm("--run-dir", str(self._folder), *shlex.split(line))
            finally:
                sys.stdin = before

    def must(self, line, user=ADMIN):
        done = self.run(line, user)
        assert done.code == 0, (line, done.err)
        return done

    def state(self):
        """Return all stored objects by kind and id."""
        view = self.cluster.snapshot
        return {(kind.noun, obj.id): obj for kind in KINDS.values() for obj in view.all_of(kind.number)}

    def images_of(self, service):
        """List the image of each running task."""
        return [task.spec.container.image_pin for task in self.cluster.running(service)]

    def form(self):
        """Make the three nodes and the admin, and deploy nothing."""
        for name in ("n2", "n3"):
            self.cluster.add_node(name)
        for name in ("n1", "n2", "n3"):
            on_loop(self._equip, name)
        self.lead()
        self.must("user create ada --role admin", LOCAL_ADMIN.id)

    def set_up(self):
        """Deploy two releases, so that there is a history, and take backups."""
        self.form()
        for line in _FURNITURE.strip().splitlines():
            self.must(line)
        for user in (ADMIN, DEPLOYER):
            _, _, self._certificates[user], _ = read_user_token(self.must(f"token create --user {user}").out)
        self.must("node drain n1 n3")
        self.must("up", DEPLOYER)
        self.must("node activate n1 n3")
        assert self.release().code == 0
        on_loop(self.write_data)
        self.must("backups run")
        self.must("backups test shop_data")  # else its default test would change the state under a command
        self.must("volume backup --live shop_data data.backup")

    def _equip(self, name):
        core = self.cluster.core
        core.workers[name] = ShopWorker(name)
        core.connect(name)
        node = self.cluster.node(name)
        node.status.address = "127.0.0.1"  # nodes send volumes to each other
        core.put(node)

    def write_data(self):
        for volume in map(copy_of, self.cluster.snapshot.volumes.values()):
            for data in volume.data:
                data.state = data.STATE_PRESENT
            self.cluster.put(volume)

    def release(self, breaks=None):
        """Change the code and deploy it. In the new release, the service `breaks` fails."""
        if breaks:
            good_image = self.cluster.service(breaks).spec.task.container.image_pin
            for worker in self.cluster.core.workers.values():
                worker.only_good_image[breaks] = good_image
        with Path("app/shop.py").open("a") as code:
            code.write("# changed\n")
        return self.run("up --build --timeout 60", DEPLOYER)

    def get_into(self, situation):
        if situation == FAILED_DEPLOY:
            assert self.release(breaks="shop_migrate").code == 1
        elif situation == NODE_DOWN:
            self.cluster.lose_node(DATA_NODE)
            self.cluster.run(120)

    def save(self):
        core = self.cluster.core
        files = {name: Path(name).read_bytes() for name in ("app/shop.py", "data.backup")}
        images = tuple(self.cluster.nodes.engines.names)
        return Saved(
            core.snapshot,
            core.now_ns,
            _copies(core.workers),
            frozenset(core.cut_off),
            images,
            files,
            self._certificates,
        )

    def load(self, saved):
        """Go on from a saved situation, as a new leader does."""
        core = self.cluster.core
        core.restart_from(saved.snapshot)
        on_loop(core.ring.reset, saved.snapshot.index)
        core.now_ns = saved.now_ns
        core.workers = _copies(saved.workers)
        core.cut_off = set(saved.cut_off)
        core._ids = (f"t{saved.snapshot.index}x{number:04}" for number in count())
        self.cluster.nodes.engines.names[:] = saved.images
        self._certificates = saved.certificates
        for name, content in saved.files.items():
            Path(name).write_bytes(content)
        self.lead()


def _copies(workers):
    copies = {name: copy.copy(worker) for name, worker in workers.items()}
    for worker in copies.values():
        worker.assignments = dict(worker.assignments)
        worker.states = dict(worker.states)
        worker.only_good_image = dict(worker.only_good_image)
        worker.reports = []
    return copies
