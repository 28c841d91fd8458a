"""Where the file of a route's `error_page` is found, and what a deploy makes of it."""

import pytest
import yaml
from swarm_api.compose import ComposeError
from swarm_api.compose.canonical import canonical
from swarm_api.compose.convert import convert
from swarm_api.compose.from_text import from_text
from swarm_api.compose.load import load
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.routing._pages import MAX_PAGE_BYTES
from swarm_api.routing_pb2 import ErrorPage
from swarm_api.syntax.spec_diff import field_changes

PAGE = ErrorPage(file="down.html", content=b"100% ${SOON} \xff")
ENTRIES = ("{host: a.test, error_page: ./down.html}", "'a.test,error_page=down.html,compress'")


def source(entry=ENTRIES[0]):
    return f"services:\n  web:\n    image: app\n    x-routes: [{entry}]\n"


def spec_of(file):
    return convert(load([str(file)], name="shop"), "shop").request.services[0]


@pytest.mark.parametrize("entry", ENTRIES)
@pytest.mark.parametrize(
    "outer", ["include: [site/compose.yaml]", "services: {web: {extends: {file: site/compose.yaml, service: web}}}"]
)
def test_the_page_is_next_to_the_file_that_names_it_also_after_config(tmp_path, entry, outer):
    for folder in ("site", "elsewhere"):
        (tmp_path / folder).mkdir()
    (tmp_path / "site/compose.yaml").write_text(source(entry))
    (tmp_path / "site/down.html").write_bytes(PAGE.content)
    (tmp_path / "compose.yaml").write_text(outer)
    printed = canonical(load([str(tmp_path / "compose.yaml")], name="shop"))
    (tmp_path / "elsewhere/compose.yaml").write_text(yaml.safe_dump(printed))
    for folder in ("site", ".", "elsewhere"):
        assert spec_of(tmp_path / folder / "compose.yaml").routes[0].error_page == PAGE


@pytest.mark.parametrize(
    ("content", "words"),
    [(None, "No such"), (b"", "empty"), (bytes(MAX_PAGE_BYTES + 1), "30 KiB")],
    ids=["missing", "empty", "large"],
)
def test_a_page_that_cannot_be_sent_is_refused_with_its_line(tmp_path, content, words):
    (tmp_path / "compose.yaml").write_text(source())
    if content is not None:
        (tmp_path / "down.html").write_bytes(content)
    with pytest.raises(ComposeError, match=f"compose.yaml:4.*down.html.*{words}"):
        spec_of(tmp_path / "compose.yaml")


def test_a_file_sent_as_text_brings_its_page_and_an_edit_keeps_it():
    request = DeployStackRequest(name="shop", source=source(), compose={})
    with pytest.raises(ComposeError, match="not among the files"):
        from_text(request)
    request.compose.files.add(path="down.html", text="Soon")
    deployed, _ = from_text(request)
    edit = DeployStackRequest(name="shop", source=source().replace("app", "app:2"), compose={"keep_deployed": True})
    edited, warnings = from_text(edit, deployed)
    assert edited.services[0].routes[0].error_page.content == b"Soon"
    assert "keeps its deployed error page" in warnings[0]
    request.compose.files[0].text = "Later"
    (change,) = field_changes(deployed.services[0], from_text(request)[0].services[0])
    assert change.old != change.new
