"""The reference that is generated from the .proto files."""

import re
from pathlib import Path

from swarm_manager.rpc.permissions import read_rules

from scripts.grpc_reference import on_page_markdown


def test_the_page_has_the_users_rpcs_and_every_type_that_they_name():
    page = on_page_markdown((Path(__file__).parents[2] / "docs/reference/grpc.md").read_text())
    listed = {
        f"/{service}/{rpc}"
        for service, section in re.findall(r"^### (swarm\S+)(.*?)(?=^###)", page, re.MULTILINE | re.DOTALL)
        for rpc in re.findall(r"^\| `(\w+)`", section, re.MULTILINE)
    }
    assert listed == {path for path, rule in read_rules().items() if "user" in rule.roles and not rule.is_standard}
    assert set(re.findall(r"\[([A-Z][\w.]+)\]\(#", page)) <= set(re.findall(r"^#### (.*)", page, re.MULTILINE))
    assert "| `variables` | map of string to string | as the shell's environment" in page


def test_the_page_names_the_services_and_rpcs_of_nodes_apart() -> None:
    page = on_page_markdown("<!-- generated reference -->")
    of_users, of_nodes = page.split("### Services of nodes")
    for name in ("Dispatcher", "NodeVolumes", "RenewNodeCertificate"):
        assert f"`{name}`" in of_nodes
        assert f"`{name}`" not in of_users
    assert "`Control`" not in of_nodes
