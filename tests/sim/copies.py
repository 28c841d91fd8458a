"""A snapshot of a member boots next to its original, and runs Raft until its daemon learns that it is a copy.

A daemon that reaches the original starts no manager at all. This is the other case, in which only the links protect
Raft. The original has its links meanwhile: one that is cut off counts as dead, and a snapshot may then replace it.
"""

from copy import deepcopy
from itertools import combinations

from tests.sim.clocks import MemberClock
from tests.sim.fake_network import COPY
from tests.sim.world import SimMember, World

LEARNS_WITHIN_S = 6.0


def take_snapshot(world: World) -> SimMember:
    """Return a machine that is switched off, with the disk that some member has now."""
    original = world.rng.choice(list(world.members.values()))
    files = deepcopy(original.durable_files)
    files.counts.clear()
    files.crash(power=True)
    files.full = files.failing = False
    copy = SimMember(original.node_id + COPY, files, MemberClock(world.clock), original.members, original.joining)
    copy.keys = deepcopy(original.keys)
    return copy


def run_alongside_original(world: World, copy: SimMember) -> None:
    """Run the copy while clients write and read, and while members stall, so that there are elections."""
    world.heal()
    world.converge()
    while not all(world.network.linked(*pair) for pair in combinations(world.members, 2)):
        world.advance()
    world.members[copy.node_id] = copy
    world.start(copy)
    world.stats["copies booted"] += 1
    end = world.clock.now + world.rng.uniform(1.0, LEARNS_WITHIN_S)
    while world.clock.now < end:
        _step(world)
    world.crash(copy, power=False)
    world.jobs = [job for job in world.jobs if job[1] != copy.node_id]
    del world.members[copy.node_id]


def _step(world: World) -> None:
    rng = world.rng
    if rng.random() < 0.05:
        world.workload.write(world)
    if rng.random() < 0.02:
        world.read()
    if rng.random() < 0.01:
        rng.choice(world.living()).frozen_until = world.clock.now + rng.uniform(0.5, 2.0)
    world.advance()
