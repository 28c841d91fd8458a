"""Reads the rules that all programs have in nftables.  Raises CommandError."""

import json
from collections.abc import Iterator
from typing import Any

from swarm_worker.net.kernel.commands import run


class Ruleset:
    """All of nftables at one moment, in the form of libnftables-json(5)."""

    def __init__(self) -> None:
        self._items: list[dict[str, Any]] = json.loads(run(["nft", "--json", "list", "ruleset"]))["nftables"]

    def find(self, kind: str, **fields: str) -> list[dict[str, Any]]:
        return [item[kind] for item in self._items if kind in item and fields.items() <= item[kind].items()]

    def dropping_chains(self) -> list[str]:
        """The chains that drop or reject some packets, and are neither ours nor the engine's."""
        found = {(chain["family"], chain["table"], chain["name"]) for chain in self.find("chain", policy="drop")}
        rules = (rule for rule in self.find("rule") if {"drop", "reject", "REJECT"} & set(words_in(rule["expr"])))
        found |= {(rule["family"], rule["table"], rule["chain"]) for rule in rules}
        return [
            f"{family} {table} {chain}"
            for family, table, chain in sorted(found)
            if not table.startswith("sw_") and (chain == "DOCKER-USER" or not chain.startswith("DOCKER"))
        ]


def words_in(data: object) -> Iterator[str]:
    """All strings in a JSON document, keys included."""
    if isinstance(data, str):
        yield data
    elif isinstance(data, dict | list | tuple):
        for item in data.items() if isinstance(data, dict) else data:
            yield from words_in(item)
