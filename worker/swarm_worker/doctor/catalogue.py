"""All checks of a machine, and those that decide whether it may become a node.

A check is a function of a `Machine` that yields at least one finding if it applies.  It may block, and changes nothing.
"""

from collections.abc import Callable, Collection, Iterable
from typing import TypeAlias

from swarm_api.checks import ESSENTIAL
from swarm_api.doctor_pb2 import Check
from swarm_api.text.enums import label

from swarm_worker.doctor import engine, firewall, network, system
from swarm_worker.doctor.findings import Findings, Machine, warning
from swarm_worker.errors import JoinError
from swarm_worker.net.errors import NetworkError

Subject: TypeAlias = Check.Subject.ValueType

_ALL: dict[Subject, Callable[[Machine], Findings]] = {
    Check.SUBJECT_PROGRAMS: system.programs,
    Check.SUBJECT_MODULES: system.modules,
    Check.SUBJECT_SYSCTLS: system.sysctls,
    Check.SUBJECT_DISK: system.disk,
    Check.SUBJECT_CLOCK: system.clock,
    Check.SUBJECT_ADDRESS: network.address,
    Check.SUBJECT_SUBNETS: network.subnets,
    Check.SUBJECT_PORTS: network.ports,
    Check.SUBJECT_FIREWALL: firewall.firewall,
    Check.SUBJECT_VERSION: system.version,
    Check.SUBJECT_MEMORY: system.memory,
    Check.SUBJECT_FSYNC: system.fsync,
    Check.SUBJECT_ENGINE: engine.engine,
    Check.SUBJECT_CGROUPS: engine.cgroups,
    Check.SUBJECT_ORCHESTRATORS: engine.orchestrators,
    Check.SUBJECT_DNS: network.dns,
    Check.SUBJECT_REACHABLE: network.reachable,
    Check.SUBJECT_MTU: network.mtu,
}


def examine(machine: Machine, subjects: Iterable[Subject] = tuple(_ALL)) -> list[Check]:
    """The findings, for `check_list`. A check that cannot be made is a warning. Blocks for up to some seconds."""
    found: list[Check] = []
    for subject in subjects:
        try:
            found += (about(subject, check) for check in _ALL[subject](machine))
        except (NetworkError, OSError, ValueError) as error:  # the last: a tool's output has an unknown form
            found.append(about(subject, warning(f"This could not be checked: {str(error).rstrip('.')}.")))
    return found


def refuse_unfit(machine: Machine, ignored: Collection[Subject]) -> list[str]:
    """Raise JoinError, with the findings and their remedies, if the machine would not work as a node. Blocks.

    Return the warnings otherwise.
    """
    checks = examine(machine, (subject for subject in ESSENTIAL if subject not in ignored))
    if failed := [check for check in checks if check.result == Check.RESULT_FAILURE]:
        flags = dict.fromkeys(f"--ignore-check {label(Check.Subject, check.subject)}" for check in failed)
        raise JoinError(f"{' '.join(map(in_a_refusal, failed))} To continue anyway, add {' '.join(flags)}.")
    return [in_a_refusal(check) for check in checks if check.result == Check.RESULT_WARNING]


def kernel_error() -> str:
    """Return what the kernel refuses that every network needs, with the remedy. Raises NetworkError. Blocks."""
    return " ".join(map(in_a_refusal, system.kernel_failures()))


def in_a_refusal(check: Check) -> str:
    """A finding with its remedy."""
    return f"{check.finding} Run `{check.remedy}`." if check.remedy else check.finding


def about(subject: Subject, check: Check) -> Check:
    """The finding, with its subject."""
    check.subject = subject
    return check
