"""Which links the mounts of a restricted task follow. The mounts themselves need an engine: test_engine_versions.py."""

import os
from pathlib import Path

import pytest
from swarm_api.files.machine_files import ROOT_VARIABLE
from swarm_api.objects_pb2 import Task
from swarm_api.spec.host_paths import as_bind
from swarm_api.types_pb2 import Mount
from swarm_worker.tasks.binds import provide_sources, refuse_detours
from swarm_worker.tasks.pinned_binds import opened
from swarm_worker.tasks.runtime import RefusedError

LINKS = {
    "etc/localtime": "../usr/zone",
    "data": "/srv/shop",
    "srv/shop/current": "releases/2",
    "srv/shop/absolute": "/srv/shop/current",
    "srv/shop/out": "/etc",
    "srv/shop/up": "releases/../..",
    "srv/shop/twice": "out",
    "srv/shop/loop": "loop",
}


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv(ROOT_VARIABLE, str(tmp_path))
    for folder in ("etc/cron.d", "usr", "srv/shop/releases/2"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "usr/zone").touch()
    for name, target in LINKS.items():
        (tmp_path / name).symlink_to(target)
    return tmp_path


def restricted(source: str, *, create: bool = False) -> Task:
    """A task whose namespace has no roots any more."""
    task = Task(restricted=True)
    task.spec.container.mounts.add(type=Mount.TYPE_BIND, source=source, target="/x", bind_create_source=create)
    return task


@pytest.mark.parametrize(
    ("path", "real"),
    [
        ("/", "/"),
        ("/etc/localtime", "/usr/zone"),
        ("/data//releases/", "/srv/shop/releases"),
        ("/srv/shop/absolute", "/srv/shop/releases/2"),
        ("/srv/shop/out/..", "/srv/shop"),  # as the engine reads it
    ],
)
def test_the_operator_s_links_and_those_into_their_own_folder_are_followed(machine: Path, path: str, real: str) -> None:
    with opened(machine, path) as (descriptor, found):
        assert found == real
        assert os.path.samestat(os.fstat(descriptor), (machine / real[1:]).stat())


@pytest.mark.parametrize("path", ["/srv/shop/out", "/data/out/cron.d", "/srv/shop/up", "/srv/shop/twice"])
def test_no_other_link_is(machine: Path, path: str) -> None:
    before = len(list(Path("/proc/self/fd").iterdir()))
    with pytest.raises(RefusedError, match=r"/srv/shop/(out|up) is a link to /(etc|srv) "), opened(machine, path):
        pytest.fail("it was opened")
    assert len(list(Path("/proc/self/fd").iterdir())) == before


def test_a_loop_of_links_ends(machine: Path) -> None:
    with pytest.raises(OSError, match="Too many levels"), opened(machine, "/srv/shop/loop"):
        pytest.fail("it was opened")


def test_a_missing_source_is_not_made_behind_a_link(machine: Path) -> None:
    provide_sources(restricted("/srv/shop/current/a/b", create=True), "n1")
    assert (machine / "srv/shop/releases/2/a/b").is_dir()
    with pytest.raises(RefusedError, match="is a link to /etc "):
        provide_sources(restricted("/srv/shop/out/nologin", create=True), "n1")
    assert not (machine / "etc/nologin").exists()


@pytest.mark.parametrize(
    ("written", "expanded"),
    [
        ("/srv/shop/{{.Service.Labels.a}}", "/srv/shop/../../etc/cron.d"),
        ('/etc/cron.d{{index .Service.Labels "/../../srv/shop/"}}', "/etc/cron.d"),
    ],
)
@pytest.mark.usefixtures("machine")
def test_a_template_does_not_leave_a_root_that_was_taken_away(written: str, expanded: str) -> None:
    with pytest.raises(RefusedError, match=r"has a template and '\.\.'"):
        refuse_detours(restricted(written), restricted(expanded))
    refuse_detours(restricted("/srv/shop/{{.Task.Slot}}"), restricted("/srv/shop/1"))


@pytest.mark.parametrize(("subpath", "source"), [("", "/srv/shop"), ("a/b", "/srv/shop/a/b"), ("../a", "/srv/shop/a")])
def test_a_volume_that_is_a_folder_becomes_a_bind(subpath: str, source: str) -> None:
    options = {"type": "none", "o": "bind,ro", "device": "/srv/shop/"}
    volume = Mount(type=Mount.TYPE_VOLUME, source="v", target="/x", volume_driver_opts=options, volume_subpath=subpath)
    assert as_bind(volume) == Mount(type=Mount.TYPE_BIND, source=source, target="/x", read_only=True)
