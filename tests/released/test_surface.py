"""This code has every name, flag and field that a release has."""

import fnmatch
from typing import Any

import click
import pytest
from swarm_api.client import Client, errors
from swarm_cli.commands.events import events

from testbed.releases import PREVIOUS_VERSION
from tests.released.records import RECORDS, exceptions, releases_with, unexcused
from tests.released.surface import http, library, programs, protocol
from tests.released.surface.facts import breaks, from_text

pytestmark = pytest.mark.long


def breaks_of(release: str) -> list[str]:
    released = from_text((RECORDS / release / "surface.txt").read_text())
    paths = [name.removeprefix("python ") for name in released if name.startswith("python ")]
    return list(breaks(released, dict([*protocol.facts(), *http.facts(), *programs.facts(), *library.facts(paths)])))


@pytest.mark.parametrize("release", releases_with("surface.txt"))
def test_the_surface_is_kept(release: str) -> None:
    found, accepted = breaks_of(release), exceptions(RECORDS / release / "surface-exceptions.txt")
    assert not (broken := unexcused(found, accepted)), "\n".join(["Keep the old alongside the new:", *broken])
    assert [pattern for pattern in accepted if not fnmatch.filter(found, pattern)] == [], "these excuse nothing"


def test_removals_and_new_demands_are_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    before = set(breaks_of(PREVIOUS_VERSION))
    kept = [option for option in events.params if option.name != "limit"]
    monkeypatch.setattr(events, "params", [*kept, click.Option(["--must"], required=True), click.Option(["--may"])])
    monkeypatch.setattr(Client, "unlock", lambda self, force, unlock_key, wait=False: None)
    monkeypatch.delattr(errors, "FullError")
    monkeypatch.setattr(http, "ROUTES", [route for route in http.ROUTES if route.name != "GET /info"])
    monkeypatch.setattr("swarm_manager.http.login.oidc.CALLBACK_PATH", "/auth/back")
    found = set(breaks_of(PREVIOUS_VERSION)) - before
    assert "member swarm_api.client.errors:FullError.code is gone" in found
    assert {line for line in found if "FullError." not in line} == {
        "docker GET /info is gone",
        "http GET /auth/oidc/callback is gone",
        "http HEAD /auth/oidc/callback is gone",
        "python swarm_api.client:FullError is gone",
        "member swarm_api.client:Client.unlock lost 0:unlock_key",
        "member swarm_api.client:Client.unlock now needs:force",
        "flag swarm-cli events --limit is gone",
        "command swarm-cli events now needs:--must",
        "member swarm_api.client.client:Client.unlock lost 0:unlock_key",
        "member swarm_api.client.client:Client.unlock now needs:force",
        "python swarm_api.client.errors:FullError is gone",
    }


@pytest.mark.parametrize(
    ("released", "present", "found"),
    [
        ({"type": click.Choice("ab")}, {"type": click.Choice("bc")}, ["lost choice:a"]),
        ({"type": click.Choice("ab")}, {}, []),
        ({}, {"type": click.Choice("ab")}, ["now needs:a-choice"]),
        ({"default": 3}, {"default": 4}, ["lost default:3"]),
        ({"is_flag": True}, {}, ["lost switch"]),
        ({"multiple": True}, {}, ["lost repeatable"]),
        ({"required": True}, {"hidden": True, "multiple": True}, []),
    ],
)
def test_a_flag_may_only_accept_more(released: dict[str, Any], present: dict[str, Any], found: list[str]) -> None:
    commands = [click.Command("up", params=[click.Option(["-x"], **options)]) for options in (released, present)]
    surfaces = [dict(programs.command_facts("up", command)) for command in commands]
    assert [line.removeprefix("flag up -x ") for line in breaks(*surfaces)] == found
