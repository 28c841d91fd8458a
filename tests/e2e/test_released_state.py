"""What each release has stored (tests/data/releases), against this code on one host.

CI opens the newest node's folder and backup, and the oldest, which pass every migration. `scripts/soak slow` has the
other releases, and the backup targets.
"""

import re

import pytest
from swarm_api.defaults import WEB_PORT
from swarm_api.releases import PREVIOUS_RELEASE, RELEASE, Release

from testbed.cluster import Testbed
from testbed.errors import CommandFailed
from testbed.swarm import STATE_DIR, Swarm
from tests.released.depot import DRAIN_PATH, LAST_WORDS, MOTTO, STOCK, Depot
from tests.released.documents import losses, time_shift
from tests.released.records import RECORDS, listings_of, releases_with, unexcused
from tests.released.sample import ADDRESS, IMAGE, SECRET, STORED, Sample
from tests.released.site import ALERT_PATHS, FOLDER, TARGET, Site
from tests.released.studio import ALBUM_FILES, GREETING, NOTES_FILES, NOTES_SET_ASIDE, WIKI_FILES, Studio

pytestmark = pytest.mark.timeout(300)

#: What changes by itself when a recorded cluster runs again, later, and on a host that lacks its volumes.
MOVING = (
    "alert channel ls: *.delivered was *",
    "backup-target inspect: *.pruning_host was *",
    "backup-target inspect: *.state.*",
    "backups ls *.awaits_state was *",
    "backups ls *.check.ended_s was *",
    "backups ls *.check.index was *",
    "backups ls *.check.read*",
    "backups ls *.last.*",
    "backups ls *.loaded_s was *",  # a dump is tested again once the record is old enough
    "backups ls *.next_s was *",
    "backups ls *.series.test.*_s was *",
    "backups ls *.series.test.id was '' *",
    "backups ls *.series.test.obstacle was '' *",
    "backups ls *.state_warning was *",
    "backups ls *.verdict.*",
    "context show laptop: .role was 'swarm-admin' and is None",  # that of every user's certificate
    "volume ls: *.state was 'present' and is 'missing'",
)


def records_with(file_name):
    oldest, *between, newest = releases_with(file_name)
    return [oldest, *(pytest.param(release, marks=pytest.mark.soak) for release in between), newest]


@pytest.fixture
def sample(testbed: Testbed) -> Sample:
    (host,) = testbed.renew(1, [IMAGE])
    return Sample(host)


@pytest.fixture
def swarm(sample: Sample) -> Swarm:
    return sample.swarm


@pytest.fixture
def site(sample: Sample, release: str) -> Site | None:
    """What the release's cluster had around it; None before 0.3."""
    if release not in releases_with("site.tar.xz"):
        return None
    unpacked = Site(sample)
    unpacked.unpack(RECORDS / release / "site.tar.xz")
    return unpacked


@pytest.fixture
def depot(sample: Sample, release: str) -> Depot | None:
    """The part with a database and a built image; None before 0.4."""
    if Release.of(release) < Release(0, 4):
        return None
    prepared = Depot(sample)
    prepared.load_redis()
    return prepared


@pytest.fixture
def studio(sample: Sample, site: Site | None, release: str) -> Studio | None:
    """The part with a follow and writable folders; None before 0.5."""
    if not site or Release.of(release) < Release(0, 5):
        return None
    prepared = Studio(sample)
    prepared.serve_repository()
    return prepared


@pytest.mark.parametrize("release", records_with("node.tar.xz"))
def test_a_nodes_folder_opens(
    sample: Sample, swarm: Swarm, site: Site | None, depot: Depot | None, studio: Studio | None, release: str
) -> None:
    sample.host.run(["tar", "-xf", RECORDS / release / "node.tar.xz", "-C", STATE_DIR])
    if studio:
        studio.unpack_volumes()
    if Release.of(release) < PREVIOUS_RELEASE:
        assert_is_refused(sample, release)
        sample.run("recover --force-new-cluster --yes")
    else:
        swarm.start_daemon(sample.host)
    assert_is_whole(sample, release)
    if site:
        assert_site_works(sample, site)
    if site and depot:
        assert re.findall(r"café-\d+", sample.run("service logs gone")) == LAST_WORDS
        assert_depot_works(sample, site, depot)
    if studio:
        assert_blog_follows(sample, studio)
        assert_wiki_merges(sample, studio)
    if studio and Release.of(release) >= Release(0, 6):
        assert_notes_go_back(sample, studio)
    if studio and Release.of(release) >= Release(0, 7):
        assert_album_keeps_its_owners(sample, studio)
    assert_works(sample, had_page=site is not None)
    if studio:
        assert_wiki_gets_all_or_nothing(studio)


@pytest.mark.parametrize("release", records_with("cluster.backup"))
@pytest.mark.usefixtures("swarm")
def test_a_backup_is_restored(sample: Sample, site: Site | None, release: str) -> None:
    restore(sample, release, str(RECORDS / release / "cluster.backup"))
    remove_old_node(sample, release)
    assert_works(sample, had_page=site is not None)


@pytest.mark.soak
@pytest.mark.parametrize("release", releases_with("site.tar.xz"))
@pytest.mark.usefixtures("swarm")
def test_a_cluster_and_its_data_come_back_from_a_target(
    sample: Sample, site: Site, depot: Depot | None, studio: Studio | None, release: str
) -> None:
    restore(sample, release, "--from", TARGET)
    with pytest.raises(CommandFailed, match=r"Error: .*shop_data on \S+ has no backup"):  # it restores the rest
        sample.run("backups restore --all --yes")
    remove_old_node(sample, release)
    (node,) = sample.swarm.nodes()
    sample.run(f"volume restore --node {node['id']} unpacked {FOLDER}/files.tar.gz")
    for volume, original in (("site_files", "files"), ("site_rows", "rows"), ("unpacked", "files")):
        assert site.contents(site.folder_of(volume)) == site.contents(f"{FOLDER}/data/{original}")
    assert_site_works(sample, site)
    if depot:
        sample.swarm.wait(lambda: depot.stock() == STOCK, "the database's keys", 60)
        assert_depot_works(sample, site, depot)
    if studio:
        sample.run("cluster finalize --yes")  # the test of the node's folder deploys before that
        assert_blog_follows(sample, studio, "--resume")
        sample.swarm.wait(lambda: studio.wiki_files() == WIKI_FILES, "the wiki's files", 60)
        assert_wiki_gets_all_or_nothing(studio)


def assert_is_refused(sample: Sample, release: str) -> None:
    """The daemon's manager names both ways on, and changes none of its files."""
    list_files = ["sh", "-c", f"find {STATE_DIR}/manager -type f -exec sha256sum {{}} + | sort"]
    before = sample.host.run(list_files).stdout

    def answer() -> str:
        return sample.swarm.cli("node", "ls", check=False).stderr

    sample.swarm.start_daemon(sample.host)
    sample.swarm.wait(lambda: f"cluster version {Release.of(release)}" in answer(), "the refusal", 60)
    assert all(way in answer() for way in ("swarm-cli cluster finalize", "swarm-cli recover"))
    assert sample.host.run(list_files).stdout == before


def restore(sample: Sample, release: str, *source: str) -> None:
    """Restore the cluster, and assert that only what a restore changes is different."""
    sample.swarm.cli("restore", *source, "--passphrase-file", "/run/shop/secret", "--advertise-addr", ADDRESS)
    demoted = ["node ls: *.role was 'manager' and is 'worker'", "node ls: *.manager_address was *"]
    # The new node takes the old one's name.
    renamed = ["node ls: *.spec.hostname was *", "backups ls *.spec.node_name was 'n1' and is 'n1-*'"]
    suspended = [
        "stack *.follow.generation was *",
        "stack *.follow.suspended was '' and is *",
        "stack *.reason was 'The stack runs *",
        "stack *.state was 'current' and is 'suspended'",
    ]
    unread = "backup-target inspect: *.is_unread was False and is True"
    assert_is_whole(sample, release, *demoted, *renamed, *suspended, unread)


def remove_old_node(sample: Sample, release: str) -> None:
    sample.swarm.cli("node", "rm", "--force", listings_of(release)["node ls"]["nodes"][0]["id"])


def assert_site_works(sample: Sample, site: Site) -> None:
    """The stored keys and secrets, which no listing shows, still do their jobs, also before the upgrade ends."""
    site.wait_for_pages()
    site.sign_on()
    assert site.call_json_api("Control/ListNodes")["nodes"]
    sample.run("alert test")
    assert site.alerted_paths() >= ALERT_PATHS
    settings = site.docker("inspect -f '{{.HostConfig.RestartPolicy.Name}} {{.Config.Labels.team}}' solo")
    assert settings.split() == ["always", "x"]
    sample.swarm.wait(lambda: "COLOUR=green" in site.docker("exec solo env"), "the container", 60)


def assert_depot_works(sample: Sample, site: Site, depot: Depot) -> None:
    """The image comes from the target, and the drain, the quota and the budget hold, also before the upgrade ends."""
    swarm = sample.swarm
    swarm.wait(lambda: depot.inside("member", "cat", "/motto") == MOTTO, "a task of the built image", 120)
    swarm.wait(lambda: DRAIN_PATH in site.alerted_paths(), "a push of logs", 60)
    assert "quota" in swarm.cli("service", "scale", "depot_member=3", check=False).stderr
    sample.run("service scale depot_member=2")  # waits until both are ready
    maintenance = swarm.cli("node", "update", "--availability", "maintenance", "n1", check=False)
    assert "--ignore-budget" in maintenance.stderr


def assert_blog_follows(sample: Sample, studio: Studio, *sync_flags: str) -> None:
    """The autoscaling range holds, and a new commit is deployed with the stored token and variable."""
    assert "autoscal" in sample.swarm.cli("service", "scale", "blog_web=4", check=False).stderr
    studio.commit(edition=2)
    sample.swarm.cli("stack", "sync", *sync_flags, "blog")
    assert studio.blog_variables() == ["2", GREETING]


def assert_wiki_merges(sample: Sample, studio: Studio) -> None:
    """A deploy tells the user's files from the container's, which takes the release's `.raftswarm-sent`."""
    sample.swarm.wait(lambda: studio.wiki_files() == WIKI_FILES, "the wiki's files", 60)
    studio.deploy_wiki("echo third | tee app/main.py theme/site.css app/pages/*")
    assert studio.wiki_files() == WIKI_FILES | {"app/main.py": "third", "theme/site.css": "third"}


def assert_wiki_gets_all_or_nothing(studio: Studio) -> None:
    """Once the upgrade is finalized, a conflict refuses a deploy. Without it, edits and deletions arrive."""
    before = studio.wiki_files()
    with pytest.raises(CommandFailed, match=r"home\.txt.*nothing was changed"):
        studio.deploy_wiki("echo fourth | tee app/main.py theme/site.css app/pages/*; rm app/unused.py")
    assert studio.wiki_files() == before

    studio.deploy_wiki("echo by the container > app/pages/home.txt; rm app/pages/spam.txt")
    expected = before | {"app/main.py": "fourth", "theme/site.css": "fourth"}
    del expected["app/unused.py"]
    assert studio.wiki_files() == expected


def assert_notes_go_back(sample: Sample, studio: Studio) -> None:
    """What the release has set aside can be saved, and a rollback puts it back, also before the upgrade ends."""
    sample.swarm.wait(lambda: studio.notes_files() == NOTES_FILES, "the notes' files", 60)
    assert studio.notes_set_aside() == NOTES_SET_ASIDE
    sample.run("stack rollback notes")
    returned = {f"app/{path}": text for path, text in NOTES_SET_ASIDE.items()}
    assert studio.notes_files() == NOTES_FILES | returned | {"app/main.py": "first"}
    assert studio.notes_list_format() == 2


def assert_album_keeps_its_owners(sample: Sample, studio: Studio) -> None:
    """With each value of `x-files`, a deploy applies the checkout's changes or leaves the cluster's files."""
    sample.swarm.wait(lambda: studio.album_files() == ALBUM_FILES, "the album's files", 60)
    studio.deploy_album("echo third | tee dist/index.html photos/cover.txt")
    assert studio.album_files() == ALBUM_FILES | {"dist/index.html": "third"}


def assert_is_whole(sample: Sample, release: str, *expected: str) -> None:
    """The release's context reads all that the release has listed."""
    sample.host.run(["tar", "-xf", RECORDS / release / "context.tar.xz", "-C", sample.host.environment()["HOME"]])
    sample.swarm.wait_ready(1)
    if release == "0.1.0":  # it had no users, and kept no record of its contexts
        assert "no user 'laptop'" in sample.swarm.cli("--context", "laptop", "node", "ls", check=False).stderr
        sample.run("context rm laptop")
        sample.run("context create laptop")
        expected += ("context show laptop: *",)
    shift = time_shift(listings_of(release)["cluster inspect"], sample.listing("cluster inspect"))
    found = []
    for line, stored in listings_of(release).items():
        if line in STORED:
            found += losses(stored, sample.listing(f"--context laptop {line}"), f"{line}: ", shift)
    assert not (lost := unexcused(found, [*MOVING, *expected])), "\n".join(lost)


def assert_works(sample: Sample, *, had_page: bool) -> None:
    """A task runs with its secret, the upgrade ends, the context outlives a new user, and the page is opt-in."""
    sample.swarm.wait(lambda: sample.run("exec api cat /run/secrets/token") == SECRET, "a task of api", 120)
    assert str(RELEASE) in sample.run("cluster finalize --yes")
    sample.run("user create bob")
    sample.run("context create later")
    sample.run("--context laptop network create another")
    assert (f":{WEB_PORT} " in sample.host.run(["ss", "-ltn"]).stdout) == had_page
    sample.run("cluster update --web on")
    sample.swarm.wait(lambda: f":{WEB_PORT} " in sample.host.run(["ss", "-ltn"]).stdout, "the web page's port", 60)
