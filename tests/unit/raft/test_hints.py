"""A member without a leader believes newer memberships, so that it can find a leader that it does not know."""

from swarm_manager.raft import codec
from swarm_manager.raft.config import Member

from tests.unit.raft.lab import lone_members


def hello(core, index, members):
    address = core.config.advertise
    return codec.encode(
        {"type": "hello", "address": address, "epoch": core.journal.epoch, "index": index, "members": tuple(members)}
    )


def test_a_removal_that_was_undone_does_not_keep_a_new_leader_out():
    _, following = lone_members()
    core = following.core
    known = list(core.journal.membership.members.values())
    core.pre_vote.leader_lost()
    core.transport.frame_received(following.peers[0], hello(core, 106, known))
    core.transport.frame_received("new", hello(core, 70, [*known, Member("new", core.config.advertise)]))
    assert "new" in core.transport.connected
