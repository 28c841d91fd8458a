"""Notices at once when another program changes what our rules depend on, such as `nft flush ruleset` or `iptables -F`.

The kernel announces every change of nftables, iptables' included.  Those of iptables-legacy have to be polled.
"""

from collections import Counter
from typing import NamedTuple

from swarm_worker.net.firewall.legacy_iptables import forward_sizes
from swarm_worker.net.kernel.raw_netlink import NETLINK_NETFILTER, announced, attributes, subscribe

_NFNLGRP_NFTABLES = 7
_OURS = b"sw_"  # how the names of our tables begin
_BASE_CHAINS = {b"prerouting", b"input", b"forward", b"output", b"postrouting"}  # change only with their whole table
_NEW_TABLE, _DELETE_TABLE, _DELETE_RULE = 0, 2, 8
_DELETIONS = {2, 5, 8, 11, 14}  # NFT_MSG_DELTABLE, DELCHAIN, DELRULE, DELSET, DELSETELEM
_RULES = {6, 8}  # NFT_MSG_NEWRULE, DELRULE
_FAMILY_HEADER_BYTES = 4
_FIRST_NAME, _SECOND_NAME = 1, 2  # in all of these messages the table; in those about rules also the chain


class _Message(NamedTuple):
    kind: int  # without its subsystem
    table: bytes
    chain: bytes
    attributes: bytes


class FirewallWatch:
    """Announcements of the kernel. `fileno` is readable when there are some."""

    def __init__(self) -> None:
        self._socket = subscribe(NETLINK_NETFILTER, _NFNLGRP_NFTABLES)
        self._legacy_sizes = forward_sizes()

    @property
    def must_be_polled(self) -> bool:
        """Whether read() may find changes that were not announced."""
        return bool(self._legacy_sizes)

    def fileno(self) -> int:
        """The socket's, for an event loop."""
        return self._socket.fileno()

    def read(self) -> bool:
        """Read all announcements; whether one concerns us: something was taken from our tables, or FORWARD changed."""
        messages, is_complete = self._announced()
        return any(self._legacy_growth()) or not is_complete or any(map(_concerns_us, messages))

    def read_flushes(self) -> bool:
        """Read all announcements, ours among them; whether our tables or our first rule in FORWARD were flushed."""
        messages, _ = self._announced()  # a large change of ours overflows the socket, too
        if any(growth < 0 for growth in self._legacy_growth()):
            return True
        tables: Counter[bytes] = Counter()  # a table that is written as a whole is deleted and made again
        rewritten = {message.table for message in messages if message.kind == _NEW_TABLE}
        for kind, table, chain, body in messages:
            if table.startswith(_OURS):
                if kind == _DELETE_RULE and chain in _BASE_CHAINS and table not in rewritten:
                    return True
                tables[table] += (kind == _NEW_TABLE) - (kind == _DELETE_TABLE)
            elif kind == _DELETE_RULE and chain == b"FORWARD" and b"connmark" in body:
                return True
        return any(count < 0 for count in tables.values())

    def close(self) -> None:
        """Stop watching."""
        self._socket.close()

    def _legacy_growth(self) -> list[int]:
        """By how much each chain FORWARD of iptables-legacy grew since the last call."""
        before, self._legacy_sizes = self._legacy_sizes, forward_sizes()
        return [size - before.get(family, 0) for family, size in self._legacy_sizes.items()]

    def _announced(self) -> tuple[list[_Message], bool]:
        """All since the last call, and whether none was lost."""
        messages, is_complete = announced(self._socket)
        return [_parsed(kind, body[_FAMILY_HEADER_BYTES:]) for kind, body in messages], is_complete


def _parsed(kind: int, body: bytes) -> _Message:
    values = attributes(body)
    table, chain = (values.get(name, b"").rstrip(b"\0") for name in (_FIRST_NAME, _SECOND_NAME))
    return _Message(kind & 0xFF, table, chain, body)


def _concerns_us(message: _Message) -> bool:
    if message.kind in _DELETIONS and message.table.startswith(_OURS):
        return True
    return message.kind in _RULES and message.chain == b"FORWARD"
