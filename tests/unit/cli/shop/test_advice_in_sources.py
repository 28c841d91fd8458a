"""Every command that a text in the product's sources recommends is one that the CLI accepts."""

import ast
import re
from pathlib import Path

import pytest

from tests.unit.cli.shop.advice import HOLE, commands_in, faults_of

pytestmark = pytest.mark.long

ROOT = Path(__file__).parents[4]


def strings_in(node):
    """Yield the strings of Python code, with a hole for each field of an f-string."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(part.value if isinstance(part, ast.Constant) else HOLE for part in node.values)
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    else:
        for child in ast.iter_child_nodes(node):
            yield from strings_in(child)


def texts_in(file):
    source = file.read_text()
    if "swarm-cli" not in source:
        return []
    if file.suffix == ".py":
        module = ast.parse(source)
        if ast.get_docstring(module):
            del module.body[0]  # no user sees it
        return strings_in(module)
    return re.sub(r"\$?\{[^{}`\n]*\}", HOLE, source).splitlines()


@pytest.mark.parametrize(
    "pattern",
    ["manager/swarm_manager/**/*.py", "worker/**/*.py", "cli/**/*.py", "proto/**/*.py", "manager/web/src/**/*.ts*"],
)
def test_recommended_commands_parse(pattern):
    files = [file for file in ROOT.glob(pattern) if "gen" not in file.relative_to(ROOT).parts]
    texts = [(file.relative_to(ROOT), text) for file in files for text in texts_in(file)]
    assert any(commands_in(text) for _, text in texts)
    faults = [f"{file}: {fault}" for file, text in texts for fault in faults_of(text)]
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("Run 'swarm-cli stack undo shop'.", "does not parse"),
        ("Run <code>swarm-cli up --rebuild</code>", "does not parse"),
        ("Run this: swarm-cli node update --availability off n1", "does not parse"),
        ("Run 'swarm-cli volume restore shop_data'.", "lacks"),
        ("Run 'swarm-cli service rollback shop_web shop_db'.", "too many"),
        ("Run 'swarm-cli user update vera --role-add deployer'.", "reaches beyond"),
        ("Run 'swarm-cli user update vera --role-add viewer --namespace *'.", "reaches beyond"),
        ("Run 'swarm-cli volume rm --force shop_data' or 'swarm-cli backups restore shop_data'.", "before the safe"),
    ],
)
def test_bad_advice_is_noticed(text, fault):
    (found,) = faults_of(text, "shop")
    assert fault in found
