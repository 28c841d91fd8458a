"""A refusal or a waiting task names a command, and that command works as it is printed."""

import io
import os
import re
import shlex
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Volume
from swarm_api.types_pb2 import NODE_AVAILABILITY_ACTIVE
from swarm_manager.leader.volume_mover import VolumeMover

from tests.unit.cli.conftest import Run
from tests.unit.cli.test_volume_data import archive, files, nodes  # noqa: F401 - a fixture
from tests.unit.nodes_with_volumes import NodesWithVolumes
from tests.unit.served_cluster import ServedCluster, in_background, on_loop

# ruff: noqa: F811 - the fixture

pytestmark = [pytest.mark.long, pytest.mark.rest]


class Operator:
    """Looks after the service pg, whose volume db is on n2."""

    def __init__(self, cluster: ServedCluster, swarm: Run, backup: str) -> None:
        self._cluster, self._swarm, self._backup = cluster, swarm, backup

    def run(self, command: str, code: int = 0) -> str:
        done = self._swarm(*shlex.split(command.replace("FILE", self._backup)))
        assert done.code == code, done.err
        return done.err

    def follow(self, message: str, verb: str, node: str = "n3") -> str:
        """Run the last command of this kind that the message names."""
        commands = re.findall(rf"'swarm-cli ({verb}[^']*)'", message)
        assert commands, message
        return self.run(commands[-1].replace("NODE", node))

    def deploy(self, flags: str = "") -> None:
        self.run(f"service create -d --name pg --mount source=db,target=/d {flags} sha256:{'1' * 64}")
        self.mark(Volume.NodeData.STATE_PRESENT)

    def mark(self, state: "Volume.NodeData.State.ValueType", name: str = "db") -> None:
        volume = self._cluster.get(VOLUME, name)
        for copy in volume.data:
            copy.state = state
        self._cluster.put(volume)

    def reason(self) -> str:
        return next(line for line in self._swarm("service", "ps", "pg").out.splitlines() if "Pending" in line)

    def places(self) -> list[str]:
        return [task.node_id for task in self._cluster.tasks("pg") if self._cluster.snapshot.is_known_to_run(task)]

    def revive(self, node: str) -> None:
        on_loop(self._cluster.core.connect, node)
        self._cluster.run()


@pytest.fixture
def operator(cluster: ServedCluster, swarm: Run, tmp_path: Path) -> Operator:
    return Operator(cluster, swarm, archive(tmp_path))


@pytest.fixture
def mover(cluster: ServedCluster, nodes: NodesWithVolumes) -> Iterator[None]:
    work = in_background(VolumeMover(cluster, cluster.nodes).run(cluster.term))
    yield
    work.cancel()


@pytest.mark.parametrize("verb", ["volume restore", "volume rm"])
@pytest.mark.parametrize("loss", ["down", "removed", "vanished"])
def test_a_waiting_task_names_both_ways_on(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes, loss: str, verb: str
) -> None:
    operator.deploy()
    if loss == "vanished":
        operator.run("service stop pg")
        nodes["n2"].delete("db")
        operator.mark(Volume.NodeData.STATE_MISSING)
        operator.run("service start -d pg")
    else:
        cluster.lose_node("n2")
    if loss == "removed":
        assert "Volume db stays on n2, and pg cannot start without it" in operator.run("node rm n2")
    operator.follow(operator.reason(), verb)
    (place,) = operator.places()
    assert files(nodes).get(place) == (["new"] if verb == "volume restore" else None)


@pytest.mark.parametrize("flags", ["--on-disconnect keep", "--restart-condition none"])
def test_the_old_copy_is_neither_used_nor_deleted(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes, flags: str
) -> None:
    operator.deploy(flags)
    cluster.lose_node("n2")
    warning = operator.follow(operator.run("volume move db n3", 1), "volume restore")
    operator.revive("n2")
    assert (operator.places(), files(nodes)) == (["n3"], {"n2": ["old"], "n3": ["new"]})
    operator.follow(warning, "volume rm")
    assert (operator.places(), files(nodes)) == (["n3"], {"n3": ["new"]})


def test_a_failed_restore_changes_nothing(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes, tmp_path: Path
) -> None:
    (tmp_path / "large").write_bytes(os.urandom(2**21))
    with tarfile.open(cut_off := tmp_path / "cut.tar.gz", "w:gz", compresslevel=0) as made:
        made.add(tmp_path / "large", "large")
    os.truncate(cut_off, 2**21 - 1)
    operator.deploy()
    cluster.lose_node("n2")
    before = dict(cluster.snapshot.volumes)
    for name in ("db", "other"):
        operator.run(f"volume restore --node n3 {name} {cut_off}", 1)
    assert nodes.calls["RestoreVolume"] == 2
    assert (dict(cluster.snapshot.volumes), nodes["n3"].volumes, operator.places()) == (before, {}, [])


def test_a_node_that_returns_during_a_restore_keeps_its_newer_data(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes
) -> None:
    operator.deploy()
    cluster.lose_node("n2")
    nodes.before["RestoreVolume"] = lambda: operator.revive("n2")
    operator.follow(operator.run("volume restore --node n3 db FILE", 1), "volume rm")
    assert (operator.places(), files(nodes)) == (["n2"], {"n2": ["old"]})


@pytest.mark.parametrize("verb", ["volume restore", "volume rm"])
def test_other_replicas_keep_their_copies(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes, verb: str
) -> None:
    operator.deploy("--replicas 2 --label swarm.per-replica=true")
    healthy, lost = operator.places()
    (free,) = nodes.keys() - {healthy, lost}
    first = cluster.running("pg")[0].id
    cluster.lose_node(lost)
    operator.follow(operator.run("volume rm --force db", 1) if verb == "volume rm" else operator.reason(), verb, free)
    assert (operator.places(), cluster.running("pg")[0].id, files(nodes)[healthy]) == ([healthy, free], first, ["old"])


@pytest.mark.parametrize("flags", ["", "--mode global", "--mode replicated-job"])
def test_a_volume_in_use_names_what_frees_it(operator: Operator, flags: str) -> None:
    operator.deploy(flags)
    operator.follow(operator.run("volume rm db", 1), "service")
    operator.run("volume rm db")


def test_a_move_whose_source_died_can_be_replaced_by_a_restore(operator: Operator, cluster: ServedCluster) -> None:
    operator.deploy()
    operator.run("volume move -d db n3")
    volume = cluster.get(VOLUME, "db")
    volume.move.phase = volume.move.PHASE_COPYING
    cluster.put(volume)
    cluster.lose_node("n2")
    operator.follow(operator.reason(), "volume cancel")
    operator.follow(operator.run("volume restore --node n3 db FILE", 1), "volume rm")
    operator.follow(operator.reason(), "volume restore")
    assert operator.places() == ["n3"]


@pytest.mark.usefixtures("mover")
@pytest.mark.parametrize("verb", ["node activate", "volume move", "node drain"])
def test_a_drain_that_strands_a_volume_says_so_and_fails(
    operator: Operator, nodes: NodesWithVolumes, verb: str
) -> None:
    operator.deploy()
    said = operator.run("node drain --wait n2", 4)
    assert "Volume db stays on n2" in said.splitlines()[0]
    operator.follow(said, verb)
    assert files(nodes)[operator.places()[0]] == ["old"]


@pytest.mark.usefixtures("mover")
def test_a_terminal_is_offered_the_move(
    operator: Operator, nodes: NodesWithVolumes, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Terminal(io.StringIO):
        def isatty(self) -> bool:
            return True

    operator.deploy()
    monkeypatch.setattr("sys.stdin", Terminal("y\n"))
    operator.run("node drain --wait n2")
    assert (operator.places(), files(nodes)) == (["n1"], {"n1": ["old"]})


@pytest.mark.usefixtures("mover")
def test_a_failed_move_leaves_the_node_active(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes
) -> None:
    operator.deploy()
    nodes["n1"].create("db")
    refusal = operator.run("node drain --move-volumes n2", 1)
    assert (operator.places(), cluster.node("n2").spec.availability) == (["n2"], NODE_AVAILABILITY_ACTIVE)
    operator.follow(refusal, "volume rm --node n1")
    assert files(nodes) == {"n2": ["old"]}


@pytest.mark.usefixtures("mover")
def test_a_label_that_a_constraint_needs(operator: Operator) -> None:
    for node in ("n2", "n3"):
        assert not operator.run(f"node update --label-add disk=ssd {node}")
    operator.deploy("--constraint node.labels.disk==ssd")
    warning = operator.run("node update --label-rm disk n2")
    assert "'swarm-cli volume move db NODE'" in operator.reason()
    operator.follow(warning, "volume move")
    assert operator.places() == ["n3"]


@pytest.mark.parametrize("verb", ["volume move", "volume rm"])
def test_a_given_up_copy_in_the_way_is_used_or_deleted(operator: Operator, nodes: NodesWithVolumes, verb: str) -> None:
    operator.deploy("--replicas 2 --label swarm.per-replica=true")
    operator.run("service stop pg")
    operator.mark(Volume.NodeData.STATE_OCCUPIED)
    operator.run("service start -d pg")
    operator.follow(operator.reason(), verb)
    assert operator.places()
    assert files(nodes) == ({"n2": ["old"]} if verb == "volume move" else {})


@pytest.mark.parametrize("has_empty_one", [False, True])
def test_a_lost_copy_is_recorded_only_where_there_are_files(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes, has_empty_one: bool
) -> None:
    operator.deploy()
    cluster.lose_node("n2")
    operator.run("node rm n2")
    if has_empty_one:
        nodes["n1"].create("db")
    before = cluster.get(VOLUME, "db")
    refusal = operator.run("volume move db n1", 1)
    assert ("n1 has no files" in refusal, cluster.get(VOLUME, "db")) == (True, before)
    if has_empty_one:
        (nodes["n1"].data("db") / "by hand").touch()
        operator.run("volume move db n1")
    else:
        operator.follow(refusal, "volume restore", "n1")
    assert operator.places() == ["n1"]


def test_a_node_that_is_down_is_shown_unlike_one_that_left(
    operator: Operator, cluster: ServedCluster, swarm: Run
) -> None:
    operator.deploy()
    cluster.lose_node("n2")
    assert "n2 (node down)" in swarm("volume", "ls").out
    node = cluster.node("n2")
    node.status.left = True
    cluster.put(node)
    cluster.run(60)
    assert "n2 (node left)" in swarm("volume", "ls").out
    assert "Join n2 again" in operator.reason()
    assert "join it again" in operator.run("volume move db n3", 1)


def test_a_restore_keeps_the_volumes_of_a_task_together(operator: Operator, cluster: ServedCluster) -> None:
    operator.deploy("--mount source=wal,target=/w")
    operator.mark(Volume.NodeData.STATE_PRESENT, "wal")
    cluster.lose_node("n2")
    operator.run("volume restore --node n1 db FILE")
    assert "--node n1 wal" in operator.reason()
    operator.follow(operator.run("volume restore --node n3 wal FILE", 1), "volume restore")
    assert operator.places() == ["n1"]


@pytest.mark.usefixtures("mover")
@pytest.mark.parametrize("node", ["n2", "n3"])
def test_volumes_on_different_nodes_are_brought_together(operator: Operator, node: str) -> None:
    operator.run("volume restore --node n3 wal FILE")
    operator.deploy(f"--mount source=wal,target=/w --constraint node.hostname=={node}")
    operator.follow(operator.reason(), "volume move", "none")
    assert operator.places() == [node]


@pytest.mark.parametrize("command", ["restore --node n3 db FILE", "rm --force db", "rm --force --node n2 db"])
def test_a_given_up_copy_is_listed_until_it_is_deleted(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes, swarm: Run, command: str
) -> None:
    operator.deploy()
    cluster.lose_node("n2")
    warning = operator.run(f"volume {command}")
    operator.revive("n2")
    assert ("n2 (given-up copy)" in swarm("volume", "ls").out, files(nodes)["n2"]) == (True, ["old"])
    operator.follow(warning, "volume rm")
    assert "n2" not in swarm("volume", "ls").out and "n2" not in files(nodes)


def test_a_given_up_copy_outlives_its_volume(
    operator: Operator, cluster: ServedCluster, nodes: NodesWithVolumes
) -> None:
    operator.deploy()
    cluster.lose_node("n2")
    operator.run("volume restore --node n3 db FILE")
    operator.revive("n2")
    operator.run("service rm pg")
    assert "'docker volume rm db'" in operator.run("volume rm db")
    assert (files(nodes), len(cluster.snapshot.volumes)) == ({"n2": ["old"]}, 0)
