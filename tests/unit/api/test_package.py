"""What a program that imports the packages relies on."""

from importlib.resources import files

import pytest


@pytest.mark.parametrize("package", ["swarm_api", "swarm_manager", "swarm_worker", "swarm_cli"])
def test_a_package_is_marked_as_typed(package: str) -> None:
    assert files(package).joinpath("py.typed").is_file()
