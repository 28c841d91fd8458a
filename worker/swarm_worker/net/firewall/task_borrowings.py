"""The routes and the table, in a task's own network namespace, for the addresses that it borrows or may borrow.

The kernel hands a socket only packets for a local address, so each borrowed one gets a local route. A rule in front of
the local routes sends the task's own calls out as before. Both may stay when the socket has gone.
"""

from collections.abc import Collection
from collections.abc import Set as AbstractSet
from pathlib import Path

from swarm_worker.core.borrowed_addresses import Borrowing
from swarm_worker.net.families import IPV4, IPV6, Family, family_of
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.policy_routes import LOCAL_TABLE, first_rules

TABLE = "sw_borrowed"
_TO_ITSELF = "0x10000000"  # a bit of the mark: the task has called its own address
_ARP_IGNORE = Path("/proc/sys/net/ipv4/conf/all/arp_ignore")
_NONLOCAL_BIND = {IPV4: Path("/proc/sys/net/ipv4/ip_nonlocal_bind"), IPV6: Path("/proc/sys/net/ipv6/ip_nonlocal_bind")}
_IPV6_INTERFACES = Path("/proc/sys/net/ipv6/conf")
_FLAGS = {IPV4: "-4", IPV6: "-6"}
_MAKE_ROOM = ("rule add pref 1 lookup local", "rule del pref 0 lookup local")
_CLOSE_ROOM = ("rule add pref 0 lookup local", "rule del pref 1 lookup local")
_UNUSED_ADDRESS = "nodad noprefixroute preferred_lft 0"


def write_borrowings(borrowings: Collection[Borrowing]) -> None:
    """Replace them in the calling thread's namespace. Raises CommandError or OSError."""
    _ARP_IGNORE.write_text("1")  # or it would take the address away from its owner
    passed, marked, sent = [], [], []
    for address in sorted({borrowing.borrowed for borrowing in borrowings}):
        _make_local(address)
        sent.append(f'oifname != "lo" {family_of(address).nft} saddr {address} masquerade;')
    for protocol, port, own, borrowed in sorted(borrowings):
        ip = family_of(own).nft
        arrives = f"{ip} daddr {own} {protocol} dport {port}"
        passed.append(f"{arrives} dnat {ip} to {borrowed};")
        marked.append(f"{arrives} meta mark set meta mark | {_TO_ITSELF};")
    lines = [
        f"table inet {TABLE}",
        f"delete table inet {TABLE}",
        f"table inet {TABLE} {{",
        f"  chain prerouting {{ type nat hook prerouting priority -90; {' '.join(passed)} }}",
        f"  chain to_itself {{ type filter hook output priority -150; {' '.join(marked)} }}",
        f"  chain output {{ type nat hook output priority -90; {' '.join(passed)} }}",
        f"  chain postrouting {{ type nat hook postrouting priority 110; {' '.join(sent)} }}",
        "}",
        "",
    ]
    run(["nft", "-f", "-"], "\n".join(lines))


def allow_only(addresses: AbstractSet[str]) -> None:
    """Let the calling thread's namespace bind to these addresses, and to no other that it lacks.

    Raises CommandError or OSError.
    """
    try:
        _ARP_IGNORE.write_text("1")
        for family in (IPV4, IPV6) if _NONLOCAL_BIND[IPV6].exists() else (IPV4,):
            _keep_local(family, {address for address in addresses if family_of(address) is family})
    finally:
        for setting in filter(Path.exists, _NONLOCAL_BIND.values()):
            setting.write_text("0")


def _keep_local(family: Family, addresses: AbstractSet[str]) -> None:
    has_room, present = _first_rules(family)
    commands: list[str] = []
    if addresses and not has_room:
        commands += _MAKE_ROOM
    for address in sorted(addresses - present):
        commands += [f"rule add {_rule(address)}", f"route replace local {address} dev lo"]
    if family is IPV6 and addresses:  # there, a socket can only be bound to the address of an interface
        for setting in _IPV6_INTERFACES.glob("*/use_oif_addrs_only"):
            setting.write_text("1")  # or a call to the address would also come from it
        commands += [f"address replace {address}/128 dev lo {_UNUSED_ADDRESS}" for address in sorted(addresses)]
    for address in sorted(present - addresses):
        if family is IPV6:  # `replace` first, because `write_borrowings` adds none
            commands += [f"address replace {address}/128 dev lo {_UNUSED_ADDRESS}", f"address del {address}/128 dev lo"]
        commands += [f"route replace local {address} dev lo", f"route del local {address} dev lo"]
        commands.append(f"rule del {_rule(address)}")
    if present and not addresses:
        commands += _CLOSE_ROOM
    _run_all(family, commands)


def _make_local(address: str) -> None:
    has_room, present = _first_rules(family_of(address))
    commands = [] if has_room else [*_MAKE_ROOM]
    if address not in present:
        commands.append(f"rule add {_rule(address)}")
    _run_all(family_of(address), [*commands, f"route replace local {address} dev lo"])


def _rule(address: str) -> str:
    return f"pref 0 iif lo to {address} fwmark 0/{_TO_ITSELF} lookup main"


def _first_rules(family: Family) -> tuple[bool, set[str]]:
    """Return whether the local routes have made room for our rules, and the addresses that have one."""
    rules = first_rules(family)
    has_room = all(rule.table != LOCAL_TABLE for rule in rules)
    ours = (rule for rule in rules if rule.destination and rule.mark == (0, int(_TO_ITSELF, 16)))
    return has_room, {rule.destination.partition("/")[0] for rule in ours}


def _run_all(family: Family, commands: list[str]) -> None:
    if commands:
        run(["ip", _FLAGS[family], "-batch", "-"], "\n".join(commands))
