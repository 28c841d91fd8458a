"""Each function and class of `swarm_cli` in release 0.2 can be imported from the module that had it."""

import ast
from importlib import import_module

import pytest

from testbed import releases
from testbed.layout import CHECKOUT
from testbed.process import run

RELEASE_COMMIT = "fdb8e1df"


@pytest.mark.skipif(not releases.has_previous(), reason="needs the repository's history")
def test_no_name_is_gone():
    gone = []
    for file in _git("ls-tree", "-r", "--name-only", RELEASE_COMMIT, "cli/swarm_cli").split():
        if file.endswith(".py"):
            module = file.removeprefix("cli/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")
            statements = ast.parse(_git("show", f"{RELEASE_COMMIT}:{file}")).body
            names = [node.name for node in statements if hasattr(node, "name") and not node.name.startswith("_")]
            gone += [f"{module}.{name}" for name in names if not hasattr(import_module(module), name)]
    assert gone == []


def _git(*words: str) -> str:
    return run(["git", "-C", CHECKOUT, *words]).stdout
