"""`swarm-cli audit`: what it shows, and what `verify` finds."""

import io
import json
import re
import shlex
from pathlib import Path

import pytest
from swarm_manager.config import read_settings
from swarm_manager.core.state.audit_log import AuditLog
from swarm_manager.rpc.auth import LOCAL_ADMIN

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster, in_background

pytestmark = pytest.mark.long

PAGE = Path(__file__).parents[3] / "docs/secure/audit.md"


@pytest.fixture(autouse=True)
def history(cluster: ServedCluster, swarm: Run, tmp_path: Path) -> None:
    """A service that was made, scaled and removed, a config, and a look at the join token."""
    (tmp_path / "conf").write_text("x")
    for command in (
        ("service", "create", "-d", "--name", "web", "--replicas", "2", "nginx:1"),
        ("service", "scale", "-d", "web=3"),
        ("config", "create", "conf", str(tmp_path / "conf")),
        ("join-token", "worker"),
        ("service", "rm", "web"),
    ):
        assert swarm(*command).code == 0, command


def actions(out: str) -> list[str]:
    return [" ".join(record["objects"][0][key] for key in ("verb", "name")) for record in json.loads(out)]


def test_the_table_says_who_did_what(swarm: Run) -> None:
    header, created, scaled, *_, looked, removed = swarm("audit").out.splitlines()
    assert header.split() == ["TIME", "(UTC)", "USER", "FROM", "ACTION", "CHANGED", "OUTCOME"]
    assert "local" in created
    assert "create service web" in created
    assert "task.container.image: nginx:1" in created
    assert "replicated.replicas: 2 -> 3" in scaled
    assert "get join tokens" in looked
    assert removed.endswith("done")


def test_records_are_found_by_time_user_and_object(swarm: Run) -> None:
    of_web = ["create web", "update web", "remove web"]
    assert actions(swarm("audit", "--kind", "service", "--format", "json").out) == of_web
    assert actions(swarm("audit", "ls", "--name", "web", "--kind", "service", "--format", "json").out) == of_web
    assert actions(swarm("audit", "--name", "conf", "--since", "1d", "--format", "json").out) == ["create conf"]
    assert len(json.loads(swarm("audit", "--user", "local", "--format", "json").out)) == 5
    for nothing in (("--user", "ann"), ("--until", "1d"), ("--failed",), ("--kind", "config", "--name", "web")):
        assert swarm("audit", *nothing, "--format", "json").out == "[]\n"


def test_a_wrong_time_is_a_usage_error(swarm: Run) -> None:
    done = swarm("audit", "--since", "yesterday")
    assert (done.code, done.out) == (2, "")
    assert "'yesterday' is not a time: write 1d, 30m" in done.err


def test_verify_finds_what_was_changed_or_removed(swarm: Run, tmp_path: Path) -> None:
    assert "Records 1 to 5 are complete and unchanged" in swarm("audit", "verify").out
    exported = swarm("audit", "export").out
    file = tmp_path / "audit.jsonl"
    lines = exported.splitlines(keepends=True)
    file.write_text(exported + exported)  # a record may be exported twice
    assert "Records 1 to 5 are complete and unchanged" in swarm("audit", "verify", str(file)).out
    for damaged, said in (
        ([*lines[:2], lines[2].replace("conf", "fonc"), *lines[3:]], "Record 3 was changed"),
        ([*lines[:1], *lines[3:]], "Records 2 to 3 are missing"),
        ([*lines[:2], "oops\n", *lines[2:]], "What follows position 2 is not a record"),
    ):
        file.write_text("".join(damaged))
        done = swarm("audit", "verify", str(file))
        assert (done.code, said in done.out) == (1, True), done
        assert "The audit log is not intact" in done.err


def test_a_history_that_was_rewritten_does_not_match_an_earlier_export(swarm: Run, tmp_path: Path) -> None:
    files = []
    for name, middle in (("before", b'"user":"ann"'), ("after", b'"user":"bob"')):
        log = AuditLog().extended([b'"user":"x"', middle, b'"user":"y"'], 0, 1)
        files.append(tmp_path / name)
        files[-1].write_bytes(b"\n".join(line for _, line in log.after(0)))
        assert swarm("audit", "verify", str(files[-1])).code == 0
    done = swarm("audit", "verify", *map(str, files))
    assert done.code == 1
    assert "There are two different records 2: one was rewritten" in done.out


def test_every_command_of_the_page_does_what_it_says(
    swarm: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "audit.jsonl"
    file.write_text(swarm("audit", "export").out)
    text = PAGE.read_text().replace("/var/log/raftswarm-audit.jsonl", str(file))
    blocks = [block for block in text.split("```")[1::2] if block.startswith("\n")]  # others name their language
    lines = [line for block in blocks for line in block.strip().splitlines()]
    assert len(lines) == 7
    for line in lines:
        piped = ""
        for command in line.split(" | "):
            monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(piped.encode())))
            program, *words = shlex.split(command, comments=True)
            done = swarm(*words)
            assert (program, done.code, done.err) == ("swarm-cli", 0, ""), command
            piped = done.out
        assert piped, line


def test_the_setting_of_the_page_is_one(tmp_path: Path) -> None:
    (setting,) = re.findall(r"```toml\n(.*?)```", PAGE.read_text(), re.DOTALL)
    (tmp_path / "raftswarm.toml").write_text(setting)
    settings = read_settings({"config_file": tmp_path / "raftswarm.toml"})
    assert settings.audit_export == "/var/log/raftswarm-audit.jsonl"


def test_following_shows_what_comes(cluster: ServedCluster, swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    shown: list[str] = []

    def stop_after_six(line: str) -> None:
        shown.append(line)
        if len(shown) == 5:  # all that there was
            in_background(cluster.door.handle(LOCAL_ADMIN, "/swarm.v1.Control/GetUnlockKey", b""))
        if len(shown) == 6:
            raise KeyboardInterrupt

    monkeypatch.setattr("swarm_cli.commands.audit.echo", stop_after_six)
    assert swarm("audit", "-f").code == 130
    assert shown[5].endswith("local get unlock key: done")


def test_each_followed_record_is_a_yaml_document(swarm: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    shown: list[str] = []

    def stop_after_one(text: str, **_: bool) -> None:
        shown.append(text)
        raise KeyboardInterrupt

    monkeypatch.setattr("swarm_cli.commands.audit.echo", stop_after_one)
    assert swarm("audit", "-f", "--format", "yaml").code == 130
    assert shown[0].startswith("---\nposition: 1\n")


def test_a_mistyped_command_is_named(swarm: Run) -> None:
    assert "There is no command 'swarm-cli audit exprot'; did you mean 'export'?" in swarm("audit", "exprot").err
