"""The routes and the table, in a task's own network namespace, for the addresses that it has borrowed.

The kernel hands a socket only packets for a local address, so each borrowed one gets a local route. A rule in front of
the local routes sends the task's own calls out as before. Both may stay when the socket has gone.
"""

from collections.abc import Collection
from pathlib import Path

from swarm_worker.core.borrowed_addresses import Borrowing
from swarm_worker.net.families import IPV6, family_of
from swarm_worker.net.kernel.commands import run

TABLE = "sw_borrowed"
_TO_ITSELF = "0x10000000"  # a bit of the mark: the task has called its own address
_ARP_IGNORE = Path("/proc/sys/net/ipv4/conf/all/arp_ignore")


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


def _make_local(address: str) -> None:
    ip = ["ip", "-6" if family_of(address) is IPV6 else "-4"]
    first_rules = run([*ip, "rule", "show", "pref", "0"]).split()
    commands = []
    if "local" in first_rules:
        commands += ["rule add pref 1 lookup local", "rule del pref 0 lookup local"]
    if address not in first_rules:
        commands.append(f"rule add pref 0 iif lo to {address} fwmark 0/{_TO_ITSELF} lookup main")
    commands.append(f"route replace local {address} dev lo")
    run([*ip, "-batch", "-"], "\n".join(commands))
