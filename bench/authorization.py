"""How long the decision takes whether a caller may do something, with 1,000 users and 50 roles.

A call costs what it costs in a manager: to find the caller's permissions in the state, to ask whether its RPC is
allowed at all, and whether it is for one object.  The floor is the least that any decision takes: to find the user.

Permissions are compiled when a user calls for the first time after they changed; that is a figure of its own.
"""

from __future__ import annotations

import argparse
import itertools
import random
import sys
import time
from collections.abc import Callable, Sequence

from swarm_api.kinds import ROLE, USER
from swarm_api.objects_pb2 import Role, User
from swarm_api.specs_pb2 import Permission
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.rpc import auth, authorization
from swarm_manager.rpc.auth import Caller, set_caller

from bench.figures import Figure, Limit, Report

USERS, ROLES, CALLS = 1_000, 50, 20_000
ROLES_OF_A_USER = 5


def snapshot_of(users: int, roles: int) -> Snapshot:
    """Users who have some of the roles, each in a namespace; a role allows two things by patterns."""
    txn = Transaction(Snapshot())
    for number in range(roles):
        role = Role(id=f"role{number}")
        role.spec.annotations.name = f"role{number}"
        role.spec.permissions.append(Permission(verbs=["get", "update"], kinds=["service"], names=[f"web{number}-*"]))
        role.spec.permissions.append(Permission(verbs=["*"], kinds=["secret", "config"]))
        txn.put(ROLE.number, role)
    for number in range(users):
        user = User(id=f"user{number}")
        user.spec.annotations.name = f"user{number}"
        for step in range(ROLES_OF_A_USER):
            user.spec.roles.add(role=f"role{(number + step) % roles}", namespace=f"team{number}")
        txn.put(USER.number, user)
    return txn.snapshot(1)


def time_each_us(work: Callable[[int], object], calls: int) -> float:
    """Microseconds of CPU time that one call takes."""
    order = random.Random(1).choices(range(USERS), k=calls)
    started = time.process_time()
    for number in order:
        work(number)
    return (time.process_time() - started) / calls * 1e6


def measure(rounds: int) -> list[Figure]:
    """The figures: decisions, and compilations."""
    snapshot = snapshot_of(USERS, ROLES)
    callers = [Caller(auth.USER, f"user{number}", proof=b"certificate") for number in range(USERS)]

    def decide(number: int) -> bool:
        set_caller(callers[number])
        allowed = authorization.grants(snapshot)
        return allowed.may_some("update", "service") and allowed.may("update", "service", f"team{number}_web7-1")

    def find_user(number: int) -> object:
        return snapshot.users.get(snapshot.id_of_name(USER.number, f"user{number}") or "")

    def compile_again(number: int) -> object:
        set_caller(callers[number])
        authorization._compiled.clear()
        return authorization.grants(snapshot)

    decisions, floor, compilations = [], [], []
    for _ in itertools.repeat(None, rounds):
        for number in range(USERS):  # the round before has emptied the cache
            decide(number)
        decisions.append(time_each_us(decide, CALLS))
        floor.append(time_each_us(find_user, CALLS))
        compilations.append(time_each_us(compile_again, 500))
    return [
        Figure("authorization of a call", "us", decisions, floor, "to find the user", [Limit("median", 30.0)]),
        Figure("a user's first call after a change", "us", compilations, floor, "to find the user"),
    ]


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5, help="default: 5")
    options = parser.parse_args(argv)
    report = Report("authorization")
    report.figures += measure(options.rounds)
    report.print()
    return 0


if __name__ == "__main__":
    sys.exit(main())
