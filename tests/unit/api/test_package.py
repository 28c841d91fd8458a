"""What a program that imports the packages relies on."""

import re
from importlib import import_module
from importlib.resources import files

import pytest
from swarm_api.client import client


@pytest.mark.parametrize("package", ["swarm_api", "swarm_manager", "swarm_worker", "swarm_cli"])
def test_a_package_is_marked_as_typed(package: str) -> None:
    assert files(package).joinpath("py.typed").is_file()


def test_the_example_of_the_client_imports_names_that_exist() -> None:
    ((module, names),) = re.findall(r"from (\S+) import (.+)", client.__doc__ or "")
    assert [name for name in names.split(", ") if not hasattr(import_module(module), name)] == []
