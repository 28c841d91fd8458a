"""A conversion looks at each folder and file once, however many mounts show it."""

import os
import subprocess
import sys
from collections import Counter

import yaml
from swarm_api.compose import file_source
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.files._repository import Repository

from tests.programs import needs


def project_with_inner_mounts(folder, count):
    for number in range(count):
        (folder / f"app/d{number}").mkdir(parents=True)
        (folder / f"app/d{number}/file").write_text(str(number))
    inner = [f"./app/d{number}:/app/d{number}" for number in range(count)]
    volumes = {"web": ["./app:/app", *inner], "job": ["./app:/code"], "front": ["./app:/site:ro"]}
    services = {name: {"image": "app", "volumes": mounts} for name, mounts in volumes.items()}
    (folder / "compose.yaml").write_text(yaml.safe_dump({"services": services}))
    return load([str(folder / "compose.yaml")], name="shop", environ={})


def track_all(folder):
    for arguments in (["init", "--template="], ["add", "--all"]):
        subprocess.run(["git", "-C", folder, *arguments], check=True, capture_output=True)


@needs("git")
def test_nothing_is_listed_read_or_asked_of_git_twice(tmp_path, monkeypatch):
    project, calls = project_with_inner_mounts(tmp_path, 3), Counter()
    track_all(tmp_path)

    def count_calls(module, name):
        original = getattr(module, name)

        def counting(subject, *arguments, **options):
            calls[name, str(subject)] += 1
            return original(subject, *arguments, **options)

        monkeypatch.setattr(module, name, counting)

    for module, name in ((os, "scandir"), (file_source, "read_bounded"), (subprocess, "run")):
        count_calls(module, name)
    convert(project, "shop")
    assert set(calls.values()) == {1}
    assert Counter(name for name, _ in calls) == {"scandir": 4, "read_bounded": 4, "run": 3}


def test_five_times_the_inner_mounts_take_about_five_times_the_calls(tmp_path):
    def calls(count):
        project, events = project_with_inner_mounts(tmp_path / str(count), count), Counter()
        sys.setprofile(lambda _frame, event, _argument: events.update([event]))
        try:
            convert(project, "shop")
        finally:
            sys.setprofile(None)
        return events["call"]

    calls(1)  # fills the caches
    assert calls(40) < 6 * calls(8)


@needs("git")
def test_the_tracked_files_of_a_path_are_those_that_git_names(tmp_path):
    for name in ("a/b", "a/c/d", "a-b", "a.b/c", "a0", "ab/c", "b"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    track_all(tmp_path)
    repository = Repository(tmp_path)
    for path in ("a", "a/c", "a0", "a.b", "b", "missing"):
        named = subprocess.run(
            ["git", "-C", tmp_path, "ls-files", "--", path], check=True, capture_output=True, text=True
        )
        assert repository.tracked_below(path, "") == set(named.stdout.split())
