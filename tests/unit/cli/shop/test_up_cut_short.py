"""`compose up` that is to report an exit, when its services are ended from elsewhere."""

import pytest
from swarm_cli.actions import attached_project

from tests.unit.cli.shop.test_compose_form import shop, write  # noqa: F401 - a fixture


@pytest.mark.parametrize("command", ["stop", "down"])
def test_it_is_no_success_if_another_command_ends_the_services(shop, monkeypatch, command):  # noqa: F811
    write(web="app:1")
    follow = attached_project.follow

    def follow_after_command(*arguments, **options):
        shop.must(f"compose {command}")
        return follow(*arguments, **options)

    monkeypatch.setattr(attached_project, "follow", follow_after_command)
    assert shop.run("compose up --abort-on-container-exit").code == 143


def test_a_service_that_finishes_is_no_failure(shop):  # noqa: F811
    write(seed="seed:1")
    for flag in ("failure", "failure", "exit"):
        shop.must(f"compose up --abort-on-container-{flag}")
