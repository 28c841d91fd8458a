"""`scripts/engine fetch`: the packages are those that were pinned, or it says which others there are."""

from pathlib import Path

import pytest

from testbed import engine_versions
from testbed.engine_versions import Package, fetch
from testbed.errors import TestbedError


@pytest.fixture
def debian(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[Package]:
    """What Debian offers: another package than the pinned one."""
    offered = [Package("docker.io", "docker.io_28.9.9+dfsg1-1_amd64.deb", "00")]

    class Apt:
        def __init__(self, folder: Path, release: str) -> None: ...

        def offered(self, names: tuple[str, ...]) -> list[Package]:
            return offered

    monkeypatch.setenv("RAFTSWARM_CACHE", str(tmp_path))
    monkeypatch.setattr(engine_versions, "Apt", Apt)
    return offered


def test_other_packages_than_the_pinned_ones_are_named_with_the_way_to_accept_them(debian: list[Package]) -> None:
    with pytest.raises(TestbedError, match=r"docker\.io 28\.9\.9\+dfsg1-1; accept them with .* fetch 28 --any-package"):
        fetch("28")


def test_another_major_version_is_never_taken(debian: list[Package], tmp_path: Path) -> None:
    debian[0] = Package("docker.io", "docker.io_29.1.0-1_amd64.deb", "00")
    with pytest.raises(TestbedError, match=r"Docker 28 cannot be fetched any more: Debian's sid has 29\.1\.0-1"):
        fetch("28", any_package=True)
    assert not (tmp_path / "engines" / "28").exists()


def test_a_version_that_is_not_there_is_refused_with_those_that_are() -> None:
    with pytest.raises(TestbedError, match="there is 26, 28"):
        fetch("27")
