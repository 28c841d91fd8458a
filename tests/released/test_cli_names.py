"""Each function and class of `swarm_cli` in the releases since 0.2 can be imported from the module that had it."""

import ast
from importlib import import_module

import pytest

from testbed import releases
from testbed.layout import CHECKOUT
from testbed.process import run

COMMITS = ("fdb8e1df", "7406052a", "c41fc506", "c8008346", "9bdf0f84")


@pytest.mark.skipif(not releases.has_previous(), reason="needs the repository's history")
@pytest.mark.parametrize("commit", COMMITS)
def test_no_name_is_gone(commit):
    gone = []
    for file in _git("ls-tree", "-r", "--name-only", commit, "cli/swarm_cli").split():
        if file.endswith(".py"):
            module = file.removeprefix("cli/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")
            statements = ast.parse(_git("show", f"{commit}:{file}")).body
            names = [node.name for node in statements if hasattr(node, "name") and not node.name.startswith("_")]
            gone += [f"{module}.{name}" for name in names if not hasattr(import_module(module), name)]
    assert gone == []


def _git(*words: str) -> str:
    return run(["git", "-C", CHECKOUT, *words]).stdout
