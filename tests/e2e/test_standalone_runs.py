"""Standalone containers on a real engine, through their RPCs."""

from collections.abc import Iterator
from typing import Any

import grpc
import pytest
from swarm_api import standalone_pb2 as pb
from swarm_api.standalone_pb2_grpc import StandaloneContainersStub

from testbed.cluster import Testbed
from testbed.swarm import Swarm

pytestmark = pytest.mark.soak

IMAGE = "busybox:local"
SERVER = "mkdir -p /www; hostname > /www/name; echo run >> /runs; exec httpd -f -p 80 -h /www"
State = pb.ClusterContainer


class Containers:
    """Each change returns when the node has carried it out."""

    def __init__(self, swarm: Swarm) -> None:
        self.swarm, self.host = swarm, swarm.hosts[0]

    @property
    def stub(self) -> StandaloneContainersStub:
        init = self.host.init()
        assert init is not None
        socket = f"unix:/proc/{init.pid}/root/run/raftswarm/manager.sock"
        return StandaloneContainersStub(grpc.insecure_channel(socket))

    def wait(self, name: str, until: str) -> Iterator[State]:
        return self.stub.WaitContainer(pb.WaitContainerRequest(container=name, until=until), timeout=90)

    def settled(self, change: pb.ContainerChange) -> State:
        return list(self.wait(change.id, "UNTIL_SETTLED"))[-1]

    def get(self, name: str) -> State:
        return self.stub.GetContainer(pb.GetContainerRequest(container=name))

    def create(self, name: str, script: str = SERVER, port: int = 0, **task: Any) -> State:
        task["container"] = {"image": IMAGE, "args": ["sh", "-c", script], "init": True, **task.get("container", {})}
        ports = [{"published_port": port, "target_port": 80}] if port else []
        spec = {"annotations": {"name": name}, "task": task, "endpoint": {"ports": ports}}
        return self.settled(self.stub.CreateContainer(pb.CreateContainerRequest(spec=spec)))

    def do(self, action: str, name: str) -> State:
        request = pb.SetContainerRunRequest(container=name, action=f"ACTION_{action.upper()}")
        return self.settled(self.stub.SetContainerRun(request))

    def update(self, container: str, **fields: Any) -> State:
        return self.settled(self.stub.UpdateContainer(pb.UpdateContainerRequest(container=container, **fields)))

    def shell(self, name: str, script: str) -> str:
        engine_id = self.get(name).task.status.container.container_id
        return self.host.run(["docker", "exec", engine_id, "sh", "-c", script], check=False).stdout.strip()

    def prints(self, name: str, script: str, *words: str) -> None:
        self.swarm.wait(lambda: self.shell(name, script).split() == list(words), f"{script} to print {words}", 60)


@pytest.fixture(scope="module")
def containers(testbed: Testbed) -> Containers:
    swarm = Swarm(testbed.renew(1, [IMAGE]), managers=1)
    swarm.form()
    for network in ("front", "back"):
        swarm.cli("network", "create", network)
    return Containers(swarm)


def test_files_outlast_stops_and_restarts(containers: Containers) -> None:
    assert containers.create("kept", container={"env": ["A={{.B}}"]}).state == State.STATE_CREATED
    assert containers.do("start", "kept").state == State.STATE_RUNNING
    containers.prints("kept", "cat /runs; echo $A", "run", "{{.B}}")
    assert containers.do("stop", "kept").task.status.container.exit_code == 143
    containers.do("start", "kept")
    containers.prints("kept", "wc -l < /runs", "2")
    containers.do("restart", "kept")
    containers.prints("kept", "wc -l < /runs", "3")
    removal = containers.wait("kept", "UNTIL_REMOVED")
    next(removal)
    containers.stub.RemoveContainer(pb.RemoveContainerRequest(container="kept", force=True))
    assert next(removal).task.status.container.exit_code == 137


def test_auto_remove_gives_the_exit_code_and_deletes_anonymous_volumes(containers: Containers) -> None:
    mounts = [{"type": "TYPE_VOLUME", "target": "/data"}]
    containers.create("once", "date > /data/x; exit 3", standalone={"auto_remove": True}, container={"mounts": mounts})
    removal = containers.wait("once", "UNTIL_REMOVED")
    next(removal)
    containers.stub.SetContainerRun(pb.SetContainerRunRequest(container="once"))
    assert next(removal).task.status.container.exit_code == 3
    containers.swarm.wait(lambda: not containers.host.run(["docker", "volume", "ls", "-q"]).stdout, "no volume", 60)


@pytest.mark.parametrize("script", ["echo saved > /data/x", "trap 'echo saved > /data/x; exit' TERM"])
def test_a_replacement_takes_over_an_anonymous_volume(containers: Containers, script: str) -> None:
    mount = {"type": "TYPE_VOLUME", "target": "/data"}
    old = containers.create("", f"{script}; touch /ready; sleep 999 & wait", container={"mounts": [mount]}).id
    [volume] = containers.do("start", old).task.status.container.anonymous_volumes
    containers.prints(old, "ls /ready", "/ready")
    new = containers.create("", container={"mounts": [{**mount, "source": volume.name}]}).id
    containers.do("stop", old)
    containers.stub.RemoveContainer(pb.RemoveContainerRequest(container=old, volumes=True))
    containers.do("start", new)
    containers.prints(new, "cat /data/x", "saved")


def test_a_failed_start_says_why_and_leaves_the_container(containers: Containers) -> None:
    containers.create("wrong", container={"args": ["nothing"], "init": False})
    for _ in range(2):
        with pytest.raises(grpc.RpcError, match="executable file not found"):
            containers.do("start", "wrong")
    assert containers.update("wrong", name="renamed").state == State.STATE_CREATED


def test_on_failure_gives_up_after_its_attempts(containers: Containers) -> None:
    containers.create("failing", "exit 1", restart={"condition": "CONDITION_ON_FAILURE", "max_attempts": 2})
    containers.do("start", "failing")
    containers.swarm.wait(lambda: containers.get("failing").service.run.stopped, "the last attempt", 60)
    assert containers.get("failing").task.status.container.run.restart_count == 2


def test_networks_names_and_limits_change_in_place(containers: Containers) -> None:
    server = containers.create("server")
    containers.update("server", connect={"target": "back", "aliases": ["db"]})
    containers.create("client", networks=[{"target": "front"}])
    containers.create("side", "sleep 999", networks=[{"target": "service:server"}])
    for name in ("server", "client", "side"):
        containers.do("start", name)
    containers.prints("side", "timeout 2 wget -qO- 127.0.0.1/name", server.id[:12])
    containers.update("client", connect={"target": "back"})
    containers.prints("client", "timeout 2 wget -qO- db/name", server.id[:12])
    engine_id = containers.update("server", name="other", cpu_shares=300).task.status.container.container_id
    assert containers.host.run(["docker", "inspect", "-f", "{{.HostConfig.CpuShares}}", engine_id]).stdout == "300\n"
    containers.prints("client", "timeout 2 wget -qO- other/name", server.id[:12])
    containers.update("client", disconnect="back")
    containers.prints("client", "ls /sys/class/net | grep -c eth", "1")


def test_a_group_shares_its_port(containers: Containers) -> None:
    ids = [containers.create(name, port=8080, standalone={"port_group": "g"}).id[:12] for name in ("a", "b")]
    for name in ("a", "b"):
        containers.do("start", name)
    ask = f"for i in $(seq 20); do timeout 2 wget -qO- {containers.host.address}:8080/name; done | sort -u"
    containers.prints("b", ask, *sorted(ids))
    containers.do("stop", "a")
    containers.prints("b", ask, ids[1])


def test_after_a_reboot_only_a_restart_policy_starts_a_container(containers: Containers, testbed: Testbed) -> None:
    mounts = [{"type": "TYPE_VOLUME", "source": "data", "target": "/data"}]
    containers.create("always", restart={}, networks=[{"target": "front"}], container={"mounts": mounts})
    containers.create("never", networks=[{"target": "front"}])
    for name in ("always", "never"):
        containers.do("start", name)
        containers.prints(name, "wc -l < /runs", "1")
    containers.host.power_off()
    testbed.power_on(containers.host)
    containers.swarm.wait_ready()
    containers.prints("always", "wc -l < /runs", "2")
    containers.swarm.wait(lambda: containers.get("never").state == State.STATE_EXITED, "its exit", 60)
    containers.do("start", "never")
    containers.prints("never", "wc -l < /runs", "2")
