"""From the container image, paths and links mean what they mean on the machine."""

from pathlib import Path

import pytest
from swarm_api.files.machine_files import ROOT_VARIABLE, on_machine, real_path
from swarm_api.types_pb2 import Mount
from swarm_worker.tasks.binds import refuse_detour
from swarm_worker.tasks.runtime import RefusedError


@pytest.fixture(autouse=True)
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(ROOT_VARIABLE, str(tmp_path))
    (tmp_path / "srv").mkdir()
    links = {"keys": "/var/lib/raftswarm", "near": "keys/node", "up": "../../../../etc", "loop": "loop"}
    for name, target in links.items():
        (tmp_path / "srv" / name).symlink_to(target)


@pytest.mark.parametrize(
    ("path", "real"),
    [
        ("/", "/"),
        ("/srv//./missing/", "/srv/missing"),
        ("/srv/near/x", "/var/lib/raftswarm/node/x"),
        ("/srv/keys/..", "/var/lib"),
        ("/srv/up", "/etc"),
        ("/srv/loop", "/srv/loop"),
    ],
)
def test_links_stay_below_the_machine_s_root(path: str, real: str, tmp_path: Path) -> None:
    assert (real_path(path), on_machine(path)) == (real, tmp_path / real[1:])


def test_a_root_that_is_a_link_is_not_followed_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "root").symlink_to(tmp_path)  # as /proc/1/root is
    monkeypatch.setenv(ROOT_VARIABLE, str(tmp_path / "root"))
    assert real_path("/srv/keys") == "/var/lib/raftswarm"


def test_a_bind_through_a_link_of_the_machine_is_refused() -> None:
    mount = Mount(type=Mount.TYPE_BIND, source="/srv/keys", target="/data")
    with pytest.raises(RefusedError, match="leads to /var/lib/raftswarm"):
        refuse_detour(mount, mount, ())
