"""What the three programs share of `swarm-cli doctor`."""

from collections.abc import Iterable

from google.protobuf.timestamp_pb2 import Timestamp

from swarm_api.doctor_pb2 import Check, CheckList

#: The checks that `init` and `join` run: they wait for nothing, and a failure means that the node would not work.
ESSENTIAL = (
    Check.SUBJECT_PROGRAMS,
    Check.SUBJECT_MODULES,
    Check.SUBJECT_SYSCTLS,
    Check.SUBJECT_DISK,
    Check.SUBJECT_CLOCK,
    Check.SUBJECT_ADDRESS,
    Check.SUBJECT_SUBNETS,
    Check.SUBJECT_PORTS,
    Check.SUBJECT_FIREWALL,
)

#: What `doctor`, `cluster up` and `cluster add` say about Docker's snap.
SNAP_FINDING = (
    "Docker is installed as a snap, which cannot mount secrets from /run/raftswarm: save its volumes, remove the snap, "
    "and install docker.io or docker-ce."
)
_FIRST_COMPLETE_ENGINE = 23


def old_engine_finding(version: str) -> str:
    """Return what Docker of this version cannot do, for `doctor` and `cluster up`; empty from 23 on."""
    major = version.partition(".")[0]
    if not major.isdecimal() or int(major) >= _FIRST_COMPLETE_ENGINE:
        return ""
    return (
        f"Docker {version} cannot run images with zstd layers, and builds heredocs and `COPY --link` only with a "
        "`# syntax` line: for these, install Docker 23 or later, as Debian 13 has."
    )


def check_list(node: str, checks: Iterable[Check]) -> CheckList:
    """The checks of the node with this name, by subject. A subject that has a problem is not also ok."""
    found = sorted(checks, key=lambda check: (check.subject, -check.result))
    problems = {check.subject for check in found if check.result != Check.RESULT_OK}
    listed = CheckList(checks=(one for one in found if one.result != Check.RESULT_OK or one.subject not in problems))
    for check in listed.checks:
        check.node = node
    return listed


def clock_ahead_s(asked_s: float, answer: Timestamp, answered_s: float) -> float:
    """By how much another machine's clock is ahead at least; negative: behind. A slow answer does not add to it.

    `asked_s` and `answered_s` are Unix times of this machine.
    """
    theirs_s = answer.seconds + answer.nanos / 1e9
    return theirs_s - min(max(theirs_s, asked_s), answered_s)
