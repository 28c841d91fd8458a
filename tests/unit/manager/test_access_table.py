"""Who may call which RPC: tests/data/access.txt has every RPC and every role.

After an intended change, `python -m tests.unit.manager.test_access_table` writes the table again; its diff is what a
reviewer must agree with.
"""

from pathlib import Path

from swarm_api.specs_pb2 import RoleBinding
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import BUILT_IN
from swarm_manager.rpc.auth import MANAGER, USER, WORKER
from swarm_manager.rpc.authorization import admits
from swarm_manager.rpc.permissions import Rule, read_rules

TABLE = Path(__file__).parents[2] / "data" / "access.txt"
NODES = (MANAGER, WORKER, "joiner-manager", "joiner-worker", "guest")
PEOPLE = {"root": None, **dict.fromkeys(reversed(BUILT_IN), ""), "deployer in shop": "shop", "no role": ""}


def may_call(rule: Rule, who: str) -> bool:
    """Whether a caller gets past the door; which objects it may touch is decided by their names."""
    if who in NODES:
        return who in rule.roles
    namespace = PEOPLE[who]
    if USER not in rule.roles or namespace is None:
        return USER in rule.roles
    return admits(rule, Grants([RoleBinding(role=who.split()[0], namespace=namespace)], BUILT_IN))


def table() -> str:
    """A line for each RPC, with a column for each role."""
    columns = [*PEOPLE, *NODES]
    rules = read_rules()
    width = max(len(path) for path, rule in rules.items() if not rule.is_standard) + 2
    lines = [" " * width + "  ".join(columns)]
    for path, rule in sorted(rules.items()):
        marks = [("x" if may_call(rule, who) else "-").center(len(who)) for who in columns]
        lines.append((path.ljust(width) + "  ".join(marks)).rstrip())
    return "\n".join(lines) + "\n"


def test_who_may_call_which_rpc_is_as_agreed() -> None:
    assert table() == TABLE.read_text()


if __name__ == "__main__":
    TABLE.write_text(table())
