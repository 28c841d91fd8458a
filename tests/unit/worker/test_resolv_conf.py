from __future__ import annotations

from pathlib import Path

import pytest
from google.protobuf import text_format
from swarm_api.objects_pb2 import Task
from swarm_api.specs_pb2 import DnsConfig
from swarm_worker.tasks import resolv_conf
from swarm_worker.tasks.files import TaskFiles

from tests.unit.worker.story import make_task


@pytest.fixture(autouse=True)
def nodes_own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "resolv.conf"
    file.write_text("domain old\nnameserver 192.0.2.1\nsearch corp.example lab.example\noptions rotate ndots:3\n")
    monkeypatch.setattr(resolv_conf, "RESOLV_CONF", file)


@pytest.mark.parametrize(
    ("wanted", "lines"),
    [
        ("", ["options ndots:0", "search corp.example lab.example"]),
        ('search: "a.example" search: "b.example"', ["options ndots:0", "search a.example b.example"]),
        ('search: "." options: "timeout:1"', ["options timeout:1 ndots:0"]),
        ('search: "a" options: "ndots:2"', ["options ndots:2", "search a"]),
        ('search: "." nameservers: "192.0.2.9"', ["options ndots:0"]),  # asked by the resolver
    ],
)
def test_the_file_names_the_nodes_resolvers_only(wanted: str, lines: list[str]) -> None:
    made = resolv_conf.resolv_conf(["10.0.0.4", "10.0.0.5"], text_format.Parse(wanted, DnsConfig()))
    assert made.splitlines() == ["nameserver 10.0.0.4", "nameserver 10.0.0.5", *lines]


def test_a_resolver_inside_the_container_comes_first() -> None:
    made = resolv_conf.resolv_conf(["10.0.0.4"], DnsConfig(nameservers=["127.0.0.1"], search=["."]))
    assert made.splitlines()[:2] == ["nameserver 127.0.0.1", "nameserver 10.0.0.4"]


def test_a_file_changes_in_place_and_is_whole_at_every_moment(tmp_path: Path) -> None:
    path = tmp_path / "mounted"
    resolv_conf.write_in_place(path, "nameserver 10.0.0.40\nnameserver 10.0.0.50\n")
    with path.open("rb") as mounted:  # as a container has it
        resolv_conf.write_in_place(path, "nameserver 10.0.0.4\n")
        assert mounted.read().split() == [b"nameserver", b"10.0.0.4"]
        changed = path.stat().st_mtime_ns
        resolv_conf.write_in_place(path, "nameserver 10.0.0.4\n")
        assert path.stat().st_mtime_ns == changed
        resolv_conf.write_in_place(path, "nameserver 10.0.0.4\nnameserver 10.0.0.5\nsearch a.example b.example\n")
        mounted.seek(0)
        assert len(mounted.read().split()) == 7


def test_a_service_may_bring_its_own_file(tmp_path: Path) -> None:
    def mounts(task: Task) -> list[str]:
        return [mount.target for mount in TaskFiles(tmp_path).write_resolv_conf(task, "nameserver 10.0.0.4\n")]

    task = make_task()
    assert mounts(task) == ["/etc/resolv.conf"]
    config = task.spec.container.configs.add(config_id="c1")
    config.target.name = "/etc/resolv.conf"
    assert mounts(task) == []
    del task.spec.container.configs[:]
    task.spec.container.mounts.add(target="/etc/resolv.conf")
    assert mounts(task) == []


def test_the_file_goes_with_its_task(tmp_path: Path) -> None:
    files = TaskFiles(tmp_path)
    for name in ("t1", "t2", "t3"):
        files.write_resolv_conf(make_task(name), "nameserver 10.0.0.4\n")
    files.remove("t1")
    files.update_resolv_conf("t1", "nameserver 10.0.0.5\n")
    files.keep_only({"t2"})
    assert [file.name for file in (tmp_path / "resolv").iterdir()] == ["t2"]
