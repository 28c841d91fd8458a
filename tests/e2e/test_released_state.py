"""What each release has stored and printed (tests/data/releases), against this code on one host."""

import sys

import pytest
from swarm_api.defaults import WEB_PORT
from swarm_api.releases import RELEASE

from testbed.cluster import Testbed
from testbed.swarm import STATE_DIR, Swarm
from tests.released.documents import losses, shape
from tests.released.records import RECORDS, exceptions, listings_of, releases_with, unexcused
from tests.released.sample import ADDRESS, IMAGE, LISTINGS, SECRET, STORED, Sample


@pytest.fixture
def sample(testbed: Testbed) -> Sample:
    (host,) = testbed.renew(1, [IMAGE])
    return Sample(host)


@pytest.fixture
def swarm(sample: Sample) -> Swarm:
    return sample.swarm


@pytest.mark.usefixtures("swarm")
def test_scripts_and_programs_of_all_releases_work(sample: Sample) -> None:
    sample.make()
    present = set().union(*(shape(sample.listing(line), f"{line}: ") for line in LISTINGS))
    gone = []
    for release in releases_with("surface.txt"):
        printed = set().union(*(shape(document, f"{line}: ") for line, document in listings_of(release).items()))
        accepted = exceptions(RECORDS / release / "output-exceptions.txt")
        gone += [f"only in {release}: {line}" for line in unexcused(sorted(printed - present), accepted)]
    assert not gone, "\n".join(gone)

    sample.host.run(["docker", "create", "--name", "idle", IMAGE, "sleep", "9999"])
    sample.host.run(["docker", "commit", "idle", "idle:1"])
    for number, example in enumerate(RECORDS.glob("*/client.py.txt")):
        flags = ("--name", f"example{number}", "--image", "idle:1", "--replicas", "1")
        assert "slot 1: running on n1" in sample.host.run([sys.executable, example, *flags]).stdout


@pytest.mark.parametrize("release", releases_with("node.tar.xz"))
def test_a_nodes_folder_opens(sample: Sample, swarm: Swarm, release: str) -> None:
    sample.host.run(["tar", "-xf", RECORDS / release / "node.tar.xz", "-C", STATE_DIR])
    swarm.start_daemon(sample.host)
    assert_is_whole(sample, release)
    assert_works(sample)


@pytest.mark.parametrize("release", releases_with("cluster.backup"))
def test_a_backup_is_restored(sample: Sample, swarm: Swarm, release: str) -> None:
    backup = RECORDS / release / "cluster.backup"
    swarm.cli("restore", backup, "--passphrase-file", "/run/shop/secret", "--advertise-addr", ADDRESS)
    demoted = ["node ls: *.role was 'manager' and is 'worker'", "node ls: *.manager_address was *"]
    assert_is_whole(sample, release, *demoted)
    swarm.cli("node", "rm", "--force", listings_of(release)["node ls"]["nodes"][0]["id"])
    assert_works(sample)


def assert_is_whole(sample: Sample, release: str, *expected: str) -> None:
    """The release's context reads all that the release has listed."""
    sample.host.run(["tar", "-xf", RECORDS / release / "context.tar.xz", "-C", sample.host.environment()["HOME"]])
    sample.swarm.wait_ready(1)
    found = []
    for line, stored in listings_of(release).items():
        if line in STORED:
            found += losses(stored, sample.listing(f"--context laptop {line}"), f"{line}: ")
    assert not (lost := unexcused(found, list(expected))), "\n".join(lost)


def assert_works(sample: Sample) -> None:
    """A task runs with its secret, the upgrade ends, the context outlives a new user, and the page is opt-in."""
    sample.swarm.wait(lambda: sample.run("exec api cat /run/secrets/token") == SECRET, "a task of api", 120)
    assert str(RELEASE) in sample.run("cluster finalize --yes")
    sample.run("user create bob")
    sample.run("--context laptop network create another")
    assert f":{WEB_PORT} " not in sample.host.run(["ss", "-ltn"]).stdout
    sample.run("cluster update --web on")
    sample.swarm.wait(lambda: f":{WEB_PORT} " in sample.host.run(["ss", "-ltn"]).stdout, "the web page's port", 60)
