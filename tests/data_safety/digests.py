"""Prints a digest of each seeded history: its log, its timers, and the answers to waits, listings and the overview.

`scripts/same-behaviour` compares these lines between two commits. They depend on PYTHONHASHSEED.
"""

import argparse
from contextlib import redirect_stdout
from hashlib import sha256
from io import StringIO
from unittest.mock import patch

from swarm_api.control_pb2 import WaitServicesRequest
from swarm_api.overview_pb2 import OverviewChange
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.planner import Timers
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import ns

from tests.data_safety.answers import answers_of, ask, check_agreement
from tests.data_safety.run import play
from tests.data_safety.search import generate, kind_of
from tests.unit.core.simulated import SimulatedCluster

MODES = ("stacks", "releases", "plain", "budgets", "data", "replicas", "containers", "backups")
_EPISODES = 5
_ASK_EVERY = 3  # commits
_LOOK_EVERY = 10  # commits: the overview costs more


class Recorder:
    def __init__(self):
        self.digest = sha256()
        self.failures = []

    def add(self, *messages):
        for message in messages:
            self.digest.update(message.SerializeToString(deterministic=True))

    def note_plan(self, plan):
        self.digest.update(repr(sorted((key, ns(at)) for key, at in plan.wakes.items())).encode())

    def note_commit(self, world, entry):
        logged = copy_of(entry)
        logged.reply = bytes(sorted(entry.reply))  # a map in it has another order in each process
        self.add(logged)
        if world.snapshot.services and world.commits % _ASK_EVERY == 0:
            answers = answers_of(world)
            self.add(answers.listing, answers.history, answers.wait)
            try:
                check_agreement(answers)
            except AssertionError as error:
                self.failures.append(str(error))
        if world.snapshot.services and world.commits % _LOOK_EVERY == 0:
            latest_writes = WaitServicesRequest(services=sorted(world.snapshot.services), max_wait={})
            self.add(ask(world, "WaitServices", latest_writes))
            picture = next_picture(Picture(), Moment(world.snapshot, now_ns=world.now_ns))
            parts = (picture.services[key] for key in sorted(picture.services))
            self.add(*(OverviewChange.FromString(row) for part in parts for row in part.rows["service"].values()))


def steps_of(mode, seed):
    return generate(seed, _EPISODES, **({} if mode == "data" else {mode: True}))


def digest_of(mode, seed):
    """Play a history, and return its digest, followed by the first rule that it breaks."""
    recorder, steps = Recorder(), steps_of(mode, seed)
    submit, update = SimulatedCluster.submit, Timers.update

    def recorded_submit(world, entry):
        outcome = submit(world, entry)
        recorder.note_commit(world, entry)
        return outcome

    def recorded_update(timers, plan):
        recorder.note_plan(plan)
        update(timers, plan)

    with (
        patch.object(SimulatedCluster, "submit", recorded_submit),
        patch.object(Timers, "update", recorded_update),
        redirect_stdout(StringIO()),
    ):
        try:
            play(steps, seed, kind_of(steps))
        except Exception as error:  # noqa: BLE001 - a crash is a finding, too
            recorder.failures.append(repr(error))
    return " FAILED ".join([recorder.digest.hexdigest()[:16], *recorder.failures[:1]])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=200, help="how many to play in each mode")
    parser.add_argument("--modes", nargs="+", choices=MODES, default=MODES)
    args = parser.parse_args()
    for seed in range(args.first, args.first + args.seeds):
        for mode in args.modes:
            print(mode, seed, digest_of(mode, seed), flush=True)


if __name__ == "__main__":
    main()
