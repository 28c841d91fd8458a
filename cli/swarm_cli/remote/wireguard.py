"""Gives a machine what it needs to take part in a cluster that encrypts."""

from swarm_cli.errors import MachineError
from swarm_cli.remote.machine import Facts, Machine
from swarm_cli.remote.packages import apt_script
from swarm_cli.remote.plan import Say, Step

_TOOLS = "wireguard-tools"
_PROGRAM = "wireguard-go"


def wireguard_steps(machine: Machine, way_without: str) -> list[Step]:
    """Return the step that installs what the machine lacks, if any. Raises MachineError if it cannot encrypt.

    `way_without` ends each error, and says how to do without encryption.
    """
    facts = machine.facts
    alternative = f"Or, if you trust everyone on the nodes' network, {way_without}."
    missing = _missing_packages(facts)
    if obstacle := _obstacle(facts, missing):
        raise MachineError(f"It cannot encrypt the traffic between nodes: {obstacle}. {alternative}")
    if not missing:
        return []
    script = apt_script(missing)

    def run(_: Say) -> None:
        try:
            machine.change(script)
        except MachineError as error:
            raise MachineError(f"{error} {alternative}") from error

    return [Step(f"install {' and '.join(missing)}", run, machine.connection.shown(script))]


def _missing_packages(facts: Facts) -> list[str]:
    missing = []
    if facts.has_raftswarm and not facts.has_wg:  # else the tools come with Raftswarm's package
        missing.append(_TOOLS)
    if not (facts.has_wireguard_module or facts.has_wireguard_go):
        missing.append(_PROGRAM)
    return missing


def _obstacle(facts: Facts, missing: list[str]) -> str:
    """Return why installing the missing packages is impossible or not enough, with the remedy."""
    if not (facts.has_wireguard_module or facts.has_tun):
        return f"its kernel has no WireGuard, and {_PROGRAM} needs /dev/net/tun; provide one of them"
    if missing and not facts.architecture:
        return f"it has no apt; install {' and '.join(missing)} on it by hand"
    # apt also names what is installed, so only a package that is missing shows that it has its lists.
    knows_offers = _TOOLS in facts.wireguard_offers and not facts.has_wg
    if _PROGRAM in missing and knows_offers and _PROGRAM not in facts.wireguard_offers:
        return f"its kernel has no WireGuard, and apt does not offer {_PROGRAM}; install that on it by hand"
    return ""
