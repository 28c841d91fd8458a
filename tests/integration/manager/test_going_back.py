"""Managers whose data are not those of the others: a later life, or the only copy of lost writes."""

import shutil
import signal
from dataclasses import replace

import pytest
from swarm_api.control_pb2 import GetRequest, ListRequest, UpdateNodeRequest
from swarm_api.node_pb2 import RecoverRequest, RejoinRequest
from swarm_api.types_pb2 import NodeRole
from swarm_manager.config import Settings
from swarm_manager.membership.members_file import load_members, save_members
from swarm_manager.offline.recover import recover
from swarm_manager.offline.reissue import reissue
from swarm_manager.raft.config import LOG_START, LogPosition

from tests.integration.manager.processes import START_S, ManagerProcess, wait_for
from tests.integration.manager.test_three_managers import create, leader_of

pytestmark = pytest.mark.integration

LOST_WRITES = 30  # more than the others commit before they have removed the third


def test_a_manager_starts_in_the_term_of_its_stored_join_point(manager: ManagerProcess) -> None:
    manager.kill()
    settings = Settings(state_dir=manager.state_dir)
    save_members(settings, replace(load_members(settings), join_point=LogPosition(50, 1)))
    manager.start()
    manager.wait_until_serving()
    assert manager.info().term > 50


def test_a_manager_that_is_removed_by_others_who_went_back_keeps_its_data_and_can_lead_alone(
    managers: list[ManagerProcess],
) -> None:
    *others, third = managers
    settings = Settings(state_dir=third.state_dir, run_dir=third.run_dir)
    assert load_members(settings).join_point > LOG_START
    for other in others:
        other.process.send_signal(signal.SIGSTOP)
        shutil.copytree(other.state_dir / "manager", other.folder / "snapshot", ignore=shutil.ignore_patterns(".*"))
        other.process.send_signal(signal.SIGCONT)
    for number in range(LOST_WRITES):
        wait_for("a write", lambda number=number: create(third, f"s{number}", f"request{number}"))
    wait_for("its copy", lambda: len(third.local.ListServices(ListRequest(stale=True)).services) == LOST_WRITES)
    third.kill(signal.SIGTERM)
    for other in others:
        other.kill()
    for other in others:
        shutil.rmtree(other.state_dir / "manager")
        (other.folder / "snapshot").rename(other.state_dir / "manager")
        other.start()
    leader = leader_of(others)
    node = wait_for("the node", lambda: leader.local.GetNode(GetRequest(id=third.node_id), timeout=5)).node
    node.spec.role = NodeRole.NODE_ROLE_WORKER
    wait_for("a demotion", lambda: leader.local.UpdateNode(UpdateNodeRequest(id=node.id, spec=node.spec), timeout=5))
    wait_for("two members", lambda: len(leader.info().managers) == 2)

    for _ in ("when it hears of it", "and at every start"):
        third.start()
        assert third.process.wait(START_S) == 1
        third.process = None
        assert "keeps its data" in third.log.splitlines()[-1]

    for other in others:
        other.kill()
    reissue(settings, RejoinRequest())
    recover(settings, RecoverRequest())
    third.start()
    third.wait_until_serving()
    create(third, "alone")
    assert len(third.local.ListServices(ListRequest(), timeout=5).services) == LOST_WRITES + 1
