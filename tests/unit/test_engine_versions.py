"""`scripts/engine fetch`: the packages are those that were pinned, or it says which others there are."""

import os
from pathlib import Path

import pytest

from testbed import engine_versions, haproxy
from testbed.engine_versions import Package, fetch, major_version
from testbed.errors import TestbedError
from testbed.stable import ONLY_STABLE
from tests.engines import fetched


@pytest.fixture
def debian(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[Package]:
    """What Debian offers: another package than the pinned one."""
    offered = [Package("docker.io", "docker.io_28.9.9+dfsg1-1_amd64.deb", "00")]

    class Apt:
        def __init__(self, folder: Path, release: str) -> None: ...

        def offered(self, names: tuple[str, ...]) -> list[Package]:
            return offered

        def download(self, packages: list[Package]) -> None:
            raise TestbedError(f"downloading {packages[0].version}")

    monkeypatch.setenv("RAFTSWARM_CACHE", str(tmp_path))
    monkeypatch.delenv(ONLY_STABLE, raising=False)
    monkeypatch.setattr(engine_versions, "Apt", Apt)
    return offered


def test_other_packages_than_the_pinned_ones_are_named_with_the_way_to_accept_them(debian: list[Package]) -> None:
    with pytest.raises(TestbedError, match=r"docker\.io 28\.9\.9\+dfsg1-1; accept them with .* fetch 28 --any-package"):
        fetch("28")


def test_the_next_major_version_is_taken_like_any_newer_package(debian: list[Package]) -> None:
    debian[0] = Package("docker.io", "docker.io_29.1.0-1_amd64.deb", "00")
    with pytest.raises(TestbedError, match=r"29\.1\.0-1; accept them with"):
        fetch("28")
    with pytest.raises(TestbedError, match=r"downloading 29\.1\.0-1"):
        fetch("28", any_package=True)


def test_the_major_version_is_that_of_the_fetched_package(debian: list[Package], tmp_path: Path) -> None:
    (tmp_path / "engines/28").mkdir(parents=True)
    (tmp_path / "engines/28/packages").write_text("runc_1.4_amd64.deb 00\ndocker.io_29.1.0-1_amd64.deb 00\n")
    assert major_version("28") == "29"


def test_a_point_release_of_stable_is_taken(debian: list[Package]) -> None:
    debian[0] = Package("docker.io", "docker.io_26.1.5-9+deb13u9_amd64.deb", "00")
    with pytest.raises(TestbedError, match=r"downloading 26\.1\.5-9\+deb13u9"):
        fetch("26")


@pytest.mark.skipif(bool(os.environ.get("TESTBED_ENGINE")), reason="a run with a chosen engine may use any release")
def test_a_test_that_is_no_soak_gets_nothing_of_sid_even_from_the_cache(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("RAFTSWARM_CACHE", str(tmp_path))
    for cached in (tmp_path / "engines/28/packages", tmp_path / "haproxy/sid/haproxy"):
        cached.parent.mkdir(parents=True)
        cached.touch()
    with pytest.raises(AssertionError, match="sid changes every day"):
        fetched("28")
    with pytest.raises(AssertionError, match="sid changes every day"):
        haproxy.program("sid")


def test_a_version_that_is_not_there_is_refused_with_those_that_are() -> None:
    with pytest.raises(TestbedError, match="there is 26, 28"):
        fetch("27")
