"""The sessions that the guides show run with the compose file that each guide gives."""

import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import manual
from tests.unit.cli.conftest import Run
from tests.unit.cli.shop.running import Shop

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("project", "patient_client")]


@pytest.fixture
def empty_cluster(swarm: Run) -> Iterator[Shop]:
    with tempfile.TemporaryDirectory() as folder:  # a socket's path has to be short
        shop = Shop(swarm, Path(folder))
        shop.form()
        yield shop
        shop.stop()


@pytest.mark.parametrize("page", ["use/volumes.md", "use/images.md", "use/routes.md"])
def test_the_session_of_a_guide_runs(page: str, empty_cluster: Shop) -> None:
    text = manual.read(page)
    Path("compose.yaml").write_text(re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)[0])
    empty_cluster.must("node drain n1 n3")  # so that data begin on n2
    empty_cluster.must("up")
    empty_cluster.must("node activate n1 n3")
    lines = re.findall(r"^\$ swarm-cli (.*)", text, re.MULTILINE)
    assert lines
    for line in lines:
        empty_cluster.must(line)
