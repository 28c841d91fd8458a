"""The listen timeout and a named `pause`, on their ways into a spec and into a plan."""

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.syntax.spec_diff import field_diffs
from swarm_manager.http.docker.translate.fields import Fields
from swarm_manager.http.docker.translate.service_spec import read_service_spec


@pytest.fixture
def spec_of(tmp_path):
    def run(settings, section="update_config"):
        file = tmp_path / "compose.yaml"
        file.write_text(f"services:\n  web:\n    image: busybox\n    deploy: {{{section}: {{delay: 1s, {settings}}}}}")
        return convert(load([str(file)], name="shop", environ={}), "shop").request.services[0]

    return run


@pytest.mark.parametrize(("text", "seconds"), [("10m", 600), ("0", 0), ("off", 0), ("false", 0), ("'false'", 0)])
def test_a_listen_timeout_is_a_duration_or_off(spec_of, text, seconds):
    spec = spec_of(f"x-listen-timeout: {text}")
    assert spec.update.HasField("listen_timeout")
    assert spec.update.listen_timeout.seconds == seconds
    assert read_service_spec(Fields({}), spec).update.HasField("listen_timeout")
    assert read_service_spec(Fields({"UpdateConfig": {}}), spec).update.listen_timeout.seconds == seconds


@pytest.mark.parametrize(("text", "section"), [("true", "update"), ("-1s", "update"), ("1m", "rollback")])
def test_a_wrong_listen_timeout_is_refused_by_its_key(spec_of, text, section):
    with pytest.raises(ComposeError, match=f"{section}_config.x-listen-timeout"):
        spec_of(f"x-listen-timeout: {text}", f"{section}_config")


@pytest.mark.parametrize(
    ("old", "new", "shown"),
    [
        ("", "failure_action: pause", ("failure_action", [], ["pause"])),
        ("failure_action: pause", "failure_action: rollback", ("failure_action", ["pause"], ["rollback"])),
        ("", "x-listen-timeout: 0", ("x-listen-timeout", [], ["0s"])),
    ],
)
def test_a_plan_shows_what_the_file_says(spec_of, old, new, shown):
    (diff,) = field_diffs(spec_of(old), spec_of(new))
    assert (diff.key.removeprefix("deploy.update_config."), diff.removed, diff.added) == shown


@pytest.mark.parametrize(
    ("before", "sent", "only_pauses"),
    [
        (None, "pause", True),
        (None, "", False),
        ("", "pause", False),
        ("failure_action: pause", "pause", True),
        ("failure_action: pause", "continue", False),
        ("failure_action: rollback", "pause", True),
    ],
)
def test_a_docker_client_that_repeats_the_default_has_not_asked_for_it(spec_of, before, sent, only_pauses):
    old = None if before is None else spec_of(before)
    assert read_service_spec(Fields({"UpdateConfig": {"FailureAction": sent}}), old).update.only_pauses == only_pauses
