"""A restore asks the managers of its backup, and is a rehearsal only if they still are that cluster."""

from pathlib import Path

import pytest
from swarm_api.security.identity import utc_now
from swarm_manager.ca import pki
from swarm_manager.config import Settings
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.offline.restore import restore

from tests.integration.manager.processes import ManagerProcess, wait_for
from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_restore import a_state, backup_of, held_by, request

pytestmark = pytest.mark.integration


def becomes_rehearsal(folder: Path, state: Snapshot) -> bool:
    folder.mkdir()
    made = restore(Settings(state_dir=folder / "state", run_dir=folder / "run"), request(backup_of(folder, state)))
    assert any("cluster go-live" in warning for warning in made.warnings) is made.rehearsal
    return made.rehearsal


def changed(state: Snapshot, *, has_other_ca: bool = False, manager_id: str = "", address: str = "") -> Snapshot:
    """Return the state with another CA, or with one manager of this id and address."""
    assert state.cluster is not None
    store, cluster = MemoryStore(), copy_of(state.cluster)
    store.restore(state)
    if has_other_ca:
        ca = pki.create_ca(cluster.id, utc_now())
        cluster.root_ca.certificate_pem, cluster.root_ca.key_pem = ca.certificate_pem, ca.key_pem
        store.put(cluster)
    if manager_id:
        nodes = list(map(copy_of, state.nodes.values()))
        for node in nodes:
            node.manager_address = ""
        manager = copy_of(nodes[0])
        manager.id, manager.manager_address = manager_id, address
        manager.ClearField("meta")
        store.put(*nodes, manager)
    return store.snapshot


def test_only_a_quorum_of_the_same_cluster_makes_a_rehearsal(managers: list[ManagerProcess], tmp_path: Path) -> None:
    first, second, third = managers
    first.stop()
    state = held_by(Settings(state_dir=first.state_dir)).state
    wait_for("a leader", lambda: second.info().leader_id in (second.node_id, third.node_id))
    assert becomes_rehearsal(tmp_path / "living", state)
    assert becomes_rehearsal(tmp_path / "removed", changed(state, manager_id="gone", address=second.address))
    assert becomes_rehearsal(tmp_path / "rotated", changed(state, has_other_ca=True))
    assert not becomes_rehearsal(tmp_path / "other", changed(a_state(), manager_id="m9", address=second.address))
    third.stop()
    wait_for("the loss of the quorum", lambda: not second.info().leader_id)
    assert not becomes_rehearsal(tmp_path / "lost", state)
    assert not becomes_rehearsal(tmp_path / "lost too", changed(state, manager_id="gone", address=second.address))
