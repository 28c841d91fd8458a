"""The product imports nothing that only the developers' environment has."""

import os
import subprocess
from importlib import metadata

import pytest

from testbed import locked_environment
from testbed.layout import CHECKOUT
from testbed.process import run

pytestmark = pytest.mark.long
PRODUCT = ("swarm_api", "swarm_manager", "swarm_worker", "swarm_cli")


def failed_imports(*packages, env=None):
    command = [locked_environment.python(), "-P", CHECKOUT / "tests/every_import.py", *packages]
    of_developers = " ".join(metadata.packages_distributions())
    return run(command, stdin=of_developers, env=env, timeout_s=280).stdout.splitlines()


@pytest.mark.timeout(300)
def test_every_import_of_the_product_is_in_the_lock():
    assert failed_imports(*PRODUCT) == []


def test_a_library_of_the_developers_is_found_however_it_is_imported(tmp_path):
    sources = {
        "__init__": "",
        "at_the_top": "import pytest",
        "in_a_function": "def late():\n    from hypothesis import given",
        "in_a_table": "from importlib import import_module\nLATE = ('idna', 'pathspec')",
        "lazy": "from importlib import import_module\nCOMMANDS = {'run': 'sample.gone:run'}",
        "sound": "import yaml\nWORD = 'pytest'\ndef late():\n    from . import lazy",
    }
    (tmp_path / "sample").mkdir()
    for name, text in sources.items():
        (tmp_path / f"sample/{name}.py").write_text(text)
    failed = failed_imports("sample", env=os.environ | {"PYTHONPATH": str(tmp_path)})
    assert {line.partition(": ")[0] for line in failed} == {
        "sample.at_the_top:1",
        "sample.in_a_function:2",
        "sample.in_a_table:2",
        "sample.lazy:2",
    }


def test_the_commands_of_hosts_have_the_libraries_of_the_lock_and_no_others():
    def in_path(*words):
        variables = os.environ | {"PATH": locked_environment.tool_path()}
        return subprocess.run(words, env=variables, capture_output=True, text=True, check=False)

    assert in_path("swarm-cli", "--version").returncode == 0
    assert in_path("python3", "-m", "uv", "--version").returncode == 0
    assert "No module named 'pytest'" in in_path("python3", "-c", "import grpc, pytest").stderr
    first_line = in_path("sh", "-c", 'head -n 1 "$(command -v swarm-worker)"').stdout.strip()
    assert "No module named 'pytest'" in in_path(first_line.removeprefix("#!"), "-c", "import pytest").stderr
