"""A database whose replicas copy their data from each other, with `x-recreate-after` on its two volumes.

Only the disks and the containers judge: a replica may start empty if another machine has the data, no copy is ever
deleted without the user, and a replica never goes back to a copy that it has left.
"""

from contextlib import suppress

from swarm_api.control_pb2 import DeleteVolumesRequest, DeployStackRequest
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Mount
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import RefusedError

from tests.data_safety.host import Files, Host, Process
from tests.data_safety.oracle import require
from tests.data_safety.project import STACK, Entry
from tests.data_safety.run import Run
from tests.data_safety.world import HOSTS, World

FIRST_EPISODE = "replicate {members} {spares}"
EPISODES = (
    "cut {host}; wait 31; heal {host}",
    "cut {host}; wait 31",
    "cut {host}; cut {other}; wait 31; heal {other}",
    "cut {host}; wait 31; failover {count}; heal {host}",
    "cut {host}; wait 5; heal {host}",
    "drain {host}; wait 31; activate {host}",
    "node-rm {host}",
    "rejoin-slowly {host}; wait 31; answer {host}",
    "reboot {host}",
    "restart-daemon {host}",
    "unhealthy {host}",
    "new-image",
    "clean {host}",
    "failover {count}",
    "sleep",
)
WORDS = {"members": "12335", "spares": "0122", "other": HOSTS}
VOLUMES = ("data", "log")


class ReplicaWorld(World):
    def __init__(self) -> None:
        self.homes: dict[int, list[Host]] = {}  # of each slot, the present one last
        self.copies: dict[tuple[Host, str], Files] = {}  # all that the user has not deleted
        self._awaited: set[int] = set()  # slots that were sent to a new machine, and have not started
        super().__init__()

    def new_host(self, name: str) -> Host:
        return Host(name, self._check_start)

    def _check_start(self, host: Host, process: Process) -> None:
        slot = process.task.slot
        self._awaited.discard(slot)
        homes = self.homes.setdefault(slot, [host])
        found = [host.disk[name].rows for name in VOLUMES]
        require(found[0] == found[1], "all or none", f"replica {slot} finds volumes of different ages on {host.name}")
        if not found[0] and host is not homes[-1]:
            require(len(self.homes) > 1, "never the last copy", f"replica {slot} starts empty on {host.name}")
            homes.append(host)
        is_up_to_date = self.is_connected(host) and not host.inbox
        require(host is homes[-1] or not is_up_to_date, "set aside", f"replica {slot} uses an old copy on {host.name}")
        for name in VOLUMES:
            host.disk[name].rows.add(process.task.id)
            self.copies[host, name] = host.disk[name]

    def plan(self) -> bool:
        """Plan, and check that a replica which is sent to a new machine has another to copy from."""
        placed = {task.id for task in self.snapshot.tasks.values() if task.node_id}
        given_up = [list(volume.displaced) for volume in self.snapshot.volumes.values()]
        has_changed = super().plan()
        if given_up and given_up != [list(volume.displaced) for volume in self.snapshot.volumes.values()]:
            new = [task for task in self.snapshot.tasks.values() if task.node_id and task.id not in placed]
            places = {(task.slot, task.node_id) for task in new}  # in an update, a slot has two tasks
            require(len(places) == 1, "one at a time", f"{len(places)} replicas are placed as a copy is given up")
            self._awaited.add(new[0].slot)
            require(len(self._awaited) == 1, "one at a time", f"the replicas {self._awaited} are empty together")
            home = self.homes[new[0].slot][-1]
            is_unheard = self.is_connected(home) and not home.answers_searches
            require(not is_unheard, "asks first", f"the copy on {home.name} is given up before its machine answers")
            sources = [homes[-1] for slot, homes in self.homes.items() if slot != new[0].slot]
            require(any(map(self.is_connected, sources)), "never the last copy", "no machine with the data is up")
        return has_changed


class ReplicaRun(Run):
    world_type = ReplicaWorld
    world: ReplicaWorld
    spec: ServiceSpec

    def replicate(self, members: str, spares: str) -> None:
        for number in range(len(HOSTS), int(members) + int(spares)):
            self.add_host(f"n{number + 1}")
        self.spec = Entry("db").spec()
        self.spec.replicated.replicas = int(members)  # an entry has at most four
        self.spec.task.container.healthcheck.test[:] = ["CMD", "has-data"]
        for name in VOLUMES:
            self.spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=name, target=f"/{name}")
            self.spec.recreations.add(path=f"/{name}").after.FromSeconds(1800)
        self.apply()
        self._settle()

    def apply(self, *others: ServiceSpec) -> None:
        self._manager.request(DeployStackRequest(name=STACK, services=[self.spec, *others]))

    def add_host(self, name: str) -> None:
        self.world.hosts[name] = self.world.new_host(name)
        self.world.join(self.world.hosts[name])

    def rejoin_slowly(self, host: Host) -> None:
        """The machine comes back as a new node, and does not say yet which data it has."""
        self.node_rm(host)
        self.join(host)
        host.answers_searches = False

    def answer(self, host: Host) -> None:
        host.answers_searches = True

    def new_image(self) -> None:
        self.spec.task.container.image += "0"
        self.apply()

    def resize(self, members: str) -> None:
        self.spec.replicated.replicas = int(members)
        self.apply()

    def wait(self, minutes: str) -> None:
        self.world.now_ns += int(minutes) * 60 * SECOND_NS

    def clean(self, host: Host) -> None:
        """Delete the copies that are listed as given up on the machine."""
        for volume in list(self.world.snapshot.volumes.values()):
            name = volume.spec.annotations.name
            if host.node_id in volume.given_up_node_ids and self.world.is_connected(host):
                with suppress(RefusedError):  # its container still stops
                    self._manager.request(DeleteVolumesRequest(volumes=[volume.id], node=host.node_id))
                    self.world.copies.pop((host, name), None)

    def _settle(self) -> None:
        super()._settle()
        for (host, name), files in self.world.copies.items():
            require(host.disk.get(name) is files, "old copy stays", f"{name} is gone from {host.name}")

    def recover(self) -> None:
        """All machines return, and the user deletes what was given up. Each replica then runs on its latest copy."""
        hosts = self.world.hosts.values()
        for host in hosts:
            self.heal(host)
            self.join(host)
            self.activate(host)
            self.answer(host)
        self._manager.look_again()
        self._settle()
        for host in hosts:
            self.clean(host)
        self._settle()
        running = sorted((process.task.slot, host.name) for host in hosts for process in host.running())
        wanted = sorted((slot, homes[-1].name) for slot, homes in self.world.homes.items())
        reasons = [task.status.err for task in self.remedies.waiting()]
        require(running == wanted, "convergence", f"{running} run instead of {wanted}: {reasons}")
