"""`x-files`: a mount whose files are the checkout's, or the cluster's."""

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.control_pb2 import DeployStackRequest

from tests.unit.project_folders.world import (
    BROKEN,
    DATABASE,
    LARGE,
    bind,
    files_in,
    is_unchanged,
    make_large,
    problems,
    set_aside,
)

pytestmark = [pytest.mark.long, pytest.mark.rest]
written_or_not = pytest.mark.parametrize("written", [{}, {"log": "line"}], ids=["unwritten", "written"])


def site(world, name, files, whose, ignored=("site",), **keys):
    in_site = {f"site/{path}": text for path, text in files.items()}
    return world.checkout(name, in_site, ignored, bind("./site", "/app", whose, keys.pop("read_only", False)), **keys)


def with_key(checkout, whose, **keys):
    checkout.compose({"web": {"volumes": [bind("./site", "/app", whose)], **keys}})
    return checkout


def copies(world, service="web"):
    """Return all that the read-only copies of the service have."""
    files = world.cluster.service(f"shop_{service}").spec.task.container.configs
    return b"".join(world.cluster.snapshot.configs[file.config_id].spec.data for file in files)


def edit_on_page(world, checkout, **options):
    request = DeployStackRequest(name="shop", source=(checkout.folder / "compose.yaml").read_text(), **options)
    request.compose.keep_deployed = True
    response = world.client.stacks.deploy(request)
    world.cluster.run(120)
    return response


# The key


def test_a_wrong_or_contradicting_value_is_refused(world):
    laptop = site(world, "laptop", {"page": "a"}, "mine")
    with pytest.raises(ComposeError, match="use checkout or cluster"):
        world.up(laptop)
    laptop.compose({"web": {"volumes": [bind("./site", "/a", "checkout"), bind("./site", "/b", "cluster")]}})
    with pytest.raises(ComposeError, match="has the other value"):
        world.up(laptop)
    laptop.compose({"web": {"volumes": [bind("./site", "/a", "cluster") | {"x-any-node": True}]}})
    with pytest.raises(ComposeError, match="choose one"):
        world.up(laptop)


def test_the_key_is_for_paths_of_the_project(world):
    laptop = site(world, "laptop", {"page": "a"}, "checkout")
    laptop.compose({"web": {"volumes": [bind("/srv/site", "/app", "checkout")]}})
    assert any("x-files has no effect" in text for text in convert(world.project(laptop), "shop").warnings)


@pytest.mark.parametrize("dry_run", [False, True])
def test_a_conflict_is_refused_with_both_lines(world, dry_run):
    laptop = site(world, "laptop", {"page": "v1"}, None)
    world.up(laptop)
    world.write({"page": "program"})
    refusal = world.refusal(laptop.edit({"site/page": "v2"}), dry_run=dry_run)
    assert "'x-files: checkout'" in refusal
    assert "'x-files: cluster'" in refusal


# checkout


@written_or_not
@pytest.mark.parametrize("ignored", [None, ["local", "db"]], ids=["without git", "with git"])
def test_changes_and_deletions_arrive_and_what_containers_made_stays(world, written, ignored):
    laptop = site(world, "laptop", {"page": "v1", "local": "a", "db": f"{DATABASE}1"}, "checkout", ignored)
    world.up(laptop)
    world.write(written)
    response = world.up(laptop.edit({"site/page": "v2", "site/local": None, "site/db": f"{DATABASE}2"}))
    assert world.files() == {"page": "v2", "db": f"{DATABASE}2", **written}
    assert ["/app/local" in warning for warning in response.warnings] == ([True] if ignored else [])
    assert not problems(world)


def test_a_containers_change_is_replaced_with_a_warning_and_three_sets_stay(world):
    laptop = site(world, "laptop", {"index": "v0", "conf": "mine"}, "checkout")
    world.up(laptop)
    for number in range(1, 6):
        world.write({"index": f"program {number}", "conf": "program"})
        (warning,) = world.up(laptop.edit({"site/index": f"v{number}"})).warnings
        assert "Containers have changed /app/index," in warning
    assert world.files() == {"index": "v5", "conf": "program"}
    aside = sorted(path.read_text() for path in world.folder().with_name("removed").glob("*/index"))
    assert aside == ["program 3", "program 4", "program 5"]


@pytest.mark.parametrize("mine", [f"{DATABASE}trial", None])
@pytest.mark.parametrize("large", [False, True])
def test_a_live_database_needs_its_path(world, mine, large):
    laptop = site(world, "laptop", {"page": "v1", "db": DATABASE}, "checkout")
    if large:
        make_large(laptop.folder / "site/video")
    world.up(laptop)
    world.write({"db-wal": "orders"})
    (warning,) = world.up(laptop.edit({"site/page": "v2", "site/db": mine}), overwrite_files="*").warnings
    assert "keeps its database /app/db" in warning
    assert world.files().items() >= {"page": "v2", "db": DATABASE, "db-wal": "orders"}.items()
    assert not problems(world)
    world.up(laptop, overwrite_files="/app" if large else "/app/db")
    assert (world.files().get("db"), world.files().get("db-wal")) == (mine, None)


def test_a_file_that_both_sides_have_deleted_comes_back_with_the_checkout(world):
    laptop = site(world, "laptop", {"page": "v1", "old": "a"}, "checkout")
    world.up(laptop)
    world.write({"old": None})
    world.up(laptop.edit({"site/old": None}))
    world.up(laptop.edit({"site/old": "a"}))
    assert world.files() == {"page": "v1", "old": "a"}


def test_a_file_does_not_take_the_place_of_a_containers_folder(world):
    laptop = site(world, "laptop", {"page": "v1"}, "checkout")
    world.up(laptop)
    world.write({"media/photo": "a"})
    assert "/app/media, where containers" in world.refusal(laptop.edit({"site/media": "b"}))
    assert world.files() == {"page": "v1", "media/photo": "a"}


@pytest.mark.parametrize("read_only", [False, True])
@pytest.mark.parametrize("files", [{}, {".gitkeep": ""}], ids=["missing", "empty"])
def test_a_checkout_without_the_folder_is_refused(world, files, read_only):
    world.up(site(world, "laptop", {"page": "v1"}, "checkout", read_only=read_only))
    before = world.cluster.service("shop_web")
    with pytest.raises(ClientError, match="nothing was changed"):
        world.up(site(world, "clone", files, "checkout", read_only=read_only), allow_mount_changes=True)
    assert world.cluster.service("shop_web") == before


@pytest.mark.parametrize("others", [1, 60])
def test_an_ignored_read_only_file_goes_from_any_checkout(world, others):
    tracked = {str(number): "a" for number in range(others)}
    world.up(site(world, "laptop", tracked | {"key": "former"}, "checkout", ["key"], read_only=True))
    (warning,) = world.up(site(world, "renamed", tracked, "checkout", ["key"], read_only=True)).warnings
    assert "/app/key" in warning
    assert b"former" not in copies(world)


def test_a_failed_release_gives_back_what_it_has_set_aside(world):
    laptop = site(world, "laptop", {"index": "v1", "old": "a"}, "checkout")
    world.up(laptop)
    world.write({"index": "program"})
    world.up(laptop.edit({"site/index": BROKEN, "site/old": None}))
    assert world.files() == {"index": "program", "old": "a"}


def test_neither_failed_releases_nor_the_files_of_git_push_a_set_out(world):
    laptop = world.checkout("laptop", {"index": "v1", ".git/note0": "a"}, [], bind(".", "/app", "checkout"))
    world.up(laptop)
    world.write({"index": "first of the program"})
    world.up(laptop.edit({"index": "v2"}))
    for number in range(3):
        world.up(laptop.edit({"page": str(number), f".git/note{number}": None, f".git/note{number + 1}": "a"}))
    world.write({"index": "second of the program"})
    for number in range(3):
        world.up(laptop.edit({"index": BROKEN, "page": f"try {number}"}))
    assert world.files()["index"] == "second of the program"
    assert "first of the program" in files_in(world.folder().with_name("removed")).values()


def test_a_rollback_warns_of_what_it_replaces(world):
    laptop = site(world, "laptop", {"index": "v1"}, "checkout")
    world.up(laptop)
    world.up(laptop.edit({"site/index": "v2"}))
    world.write({"index": "program", "log": "line"})
    assert "Containers have changed /app/index," in " ".join(world.rollback().warnings)
    assert world.files() == {"index": "v1", "log": "line"}
    assert set_aside(world) == {"index": "program"}


# checkout, with data that do not fit into a deploy

LAYOUTS = {
    "ignored": (["site"], "./site", ""),
    "without git": (None, "./site", ""),
    "tracked": ([], "./site", ""),
    "next to code": (["site"], ".", "site/"),
}


class LargeSite:
    def __init__(self, world, ignored, source, prefix, whose="checkout"):
        self.world, self.prefix, self.source = world, prefix, source
        files = {"code": "v1", "site/page": "v1", "site/old": "a", "site/conf": "mine"}
        self.laptop = world.checkout("laptop", files, ignored, bind(source, "/app", whose))
        make_large(self.laptop.folder / "site/video")
        world.up(self.laptop.edit({}))

    def write(self, files):
        self.world.write({self.prefix + path: text for path, text in files.items()})

    def up(self, files):
        return self.world.up(self.laptop.edit({f"site/{path}": text for path, text in files.items()}))

    def files(self):
        found = self.world.files()
        return {path.removeprefix(self.prefix): found[path] for path in found if path.startswith(self.prefix)}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_large_changes_arrive_and_roll_back(world, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    large.write({"page": "program", "conf": "program", "sub/photo": "b"})
    assert "Containers have changed" in " ".join(large.up({"page": "v2", "old": None}).warnings)
    own = {"conf": "program", "sub/photo": "b", "video": LARGE}
    assert large.files() == {"page": "v2", **own}
    assert "program" in set_aside(world).values()
    assert is_unchanged(large.up({}))
    assert not problems(world)
    world.rollback()
    assert large.files() == {"page": "program", "old": "a", **own}


@pytest.mark.parametrize("layout", ["ignored", "next to code"])
def test_a_large_folder_shrinks_and_grows_again(world, layout):
    large = LargeSite(world, *LAYOUTS[layout])
    large.write({"photo": "b"})
    small = {"page": "v2", "conf": "mine", "photo": "b"}
    (warning,) = large.up({"page": "v2", "old": None, "video": None}).warnings
    assert "This checkout lacks /app/" in warning
    assert large.files() == small
    world.rollback()
    assert large.files() == small | {"page": "v1", "old": "a", "video": LARGE}
    large.up({})
    make_large(large.laptop.folder / "site/video")
    large.up({"page": "v3"})
    assert large.files() == small | {"page": "v3", "video": LARGE}
    large.up({"page": "v2", "video": None})
    assert large.files() == small
    assert not problems(world)


def test_the_key_brings_large_changes_that_were_refused(world):
    large = LargeSite(world, *LAYOUTS["next to code"], whose=None)
    large.write({"photo": "b"})
    with pytest.raises(ClientError, match="'x-files: checkout'"):
        large.up({"page": "v2", "old": None})
    large.laptop.compose({"web": {"volumes": [bind(".", "/app", "checkout")]}})
    large.up({})
    assert large.files() == {"page": "v2", "conf": "mine", "photo": "b", "video": LARGE}
    assert not problems(world)


def test_a_large_read_only_folder_follows_the_checkout(world):
    laptop = site(world, "laptop", {"page": "v1", "old": "a"}, "checkout", read_only=True)
    make_large(laptop.folder / "site/video")
    world.up(laptop)
    world.up(laptop.edit({"site/page": "v2", "site/old": None}))
    assert world.files() == {"page": "v2", "video": LARGE}
    world.up(laptop.edit({"site/page": "v3", "site/video": None}))
    assert world.files() == {"page": "v3"}


def test_a_rollback_of_large_data_warns_of_what_it_replaces(world):
    large = LargeSite(world, *LAYOUTS["ignored"])
    large.up({"page": "v2"})
    large.write({"page": "program", "conf": "program", "db": DATABASE})
    assert "Containers have changed /app/page," in " ".join(world.rollback().warnings)
    assert large.files() == {"page": "v1", "old": "a", "conf": "program", "db": DATABASE, "video": LARGE}
    assert set_aside(world)["page"] == "program"


def test_a_mount_that_takes_any_node_gives_up_its_volume(world):
    laptop = site(world, "laptop", {"page": "v1"}, "checkout")
    world.up(laptop)
    world.write({"log": "line"})
    laptop.compose({"web": {"volumes": [bind("./site", "/app", "checkout") | {"x-any-node": True}]}})
    world.up(laptop, allow_mount_changes=True)
    assert not world.cluster.service("shop_web").spec.task.container.mounts


# cluster


@pytest.mark.parametrize("first", [{}, {".gitkeep": ""}, {"rows": "seed"}], ids=["missing", "empty", "with files"])
def test_replicas_share_a_folder_that_no_later_deploy_changes(world, first):
    laptop = site(world, "laptop", first, "cluster", scale=3)
    assert not world.up(laptop).warnings
    world.write({"upload": "photo"})
    response = world.up(laptop.edit({"site/rows": "local", "site/new": "a"}), overwrite_files="*")
    assert is_unchanged(response)
    assert not response.warnings
    world.up(with_key(laptop, "cluster", scale=4))
    assert len({world.folder(replica=replica) for replica in range(4)}) == 1
    world.down()
    assert not world.up(laptop).warnings
    assert is_unchanged(world.up(site(world, "clone", {}, "cluster", scale=4)))
    assert world.files() == {path: text for path, text in first.items() if text} | {"upload": "photo"}
    assert not problems(world)


@pytest.mark.parametrize("was_down", [False, True])
def test_the_flag_with_a_path_still_replaces_a_file_of_the_cluster(world, was_down):
    laptop = site(world, "laptop", {"conf": "first", "rows": "seed"}, "cluster")
    world.up(laptop)
    world.write({"conf": "program"})
    if was_down:
        world.down()
    world.up(laptop.edit({"site/conf": "mine", "site/rows": None, "site/new": "a"}), overwrite_files="/app/conf")
    assert world.files() == {"conf": "mine", "rows": "seed"}
    assert set_aside(world) == {"conf": "program"}


def test_large_data_of_the_cluster_are_uploaded_once_without_a_word(world):
    large = LargeSite(world, *LAYOUTS["ignored"], whose="cluster")
    response = large.up({"page": "v2", "old": None})
    assert is_unchanged(response)
    assert not response.warnings
    assert is_unchanged(large.up({"video": None}))
    assert large.files() == {"page": "v1", "old": "a", "conf": "mine", "video": LARGE}
    assert not problems(world)


@pytest.mark.parametrize("began_without_key", [False, True])
@pytest.mark.parametrize("path", ["site", "site/key"])
def test_read_only_files_of_the_cluster_stay(world, path, began_without_key):
    laptop = world.checkout("laptop", {path: "first"}, [], "./site:/app:ro")
    if began_without_key and path != "site":
        world.up(laptop)
        laptop.edit({path: "second"})
    laptop.compose({"web": {"volumes": [bind("./site", "/app", "cluster", read_only=True)]}})
    world.up(laptop)
    assert is_unchanged(world.up(laptop.edit({path: "third"})))
    world.down()
    world.up(laptop)
    assert is_unchanged(world.up(laptop.edit({"site": None})))
    assert b"first" in copies(world)


# Both


def test_what_was_refused_stays_so_with_cluster_and_arrives_with_checkout(world):
    laptop = site(world, "laptop", {"1.log": "seed", "next": "1"}, None)
    world.up(laptop)
    world.write({"1.log": "live"})
    world.refusal(laptop.edit({"site/1.log": None, "site/2.log": "local", "site/next": "2"}))
    assert not world.up(with_key(laptop, "cluster")).warnings
    assert world.files() == {"1.log": "live", "next": "1"}
    assert not problems(world)
    world.refusal(with_key(laptop, None))
    assert world.files() == {"1.log": "live", "next": "1"}
    world.up(with_key(laptop, "checkout"))
    assert world.files() == {"2.log": "local", "next": "2"}
    assert set_aside(world)["1.log"] == "live"


@pytest.mark.parametrize("layout", ["one service", "two services"])
@pytest.mark.parametrize(("outer", "inner"), [("checkout", "cluster"), ("cluster", "checkout")])
def test_a_nested_mount_has_the_other_value(world, layout, outer, inner):
    laptop = world.checkout("laptop", {"site/page": "v1", "site/data/rows": "v1"}, ["data"])
    mounts = [bind("./site", "/app", outer), bind("./site/data", "/app/data", inner)]
    apart = {"web": {"volumes": mounts[:1]}, "db": {"volumes": mounts[1:]}}
    laptop.compose({"web": {"volumes": mounts}} if layout == "one service" else apart)
    world.up(laptop)
    assert not world.up(laptop.edit({"site/page": "v2", "site/data/rows": "v2"})).warnings
    version = {"checkout": "v2", "cluster": "v1"}
    assert world.files()["page"] == version[outer]
    assert world.files("/app/data") == {"rows": version[inner]}


def test_a_new_inner_mount_costs_nothing_that_was_written_there(world):
    laptop = site(world, "laptop", {"page": "v1", "data/rows": "seed"}, None)
    world.up(laptop)
    world.write({"data/rows": "live"})
    mounts = [bind("./site", "/app", "checkout"), bind("./site/data", "/app/data", "cluster")]
    laptop.compose({"web": {"volumes": mounts}})
    with pytest.raises(ClientError, match="At /app/data, service shop_web gets"):
        world.up(laptop)
    world.up(laptop, allow_mount_changes=True)
    assert world.files()["data/rows"] == "live"


@pytest.mark.parametrize("whose", ["checkout", "cluster"])
@pytest.mark.parametrize("large", [False, True])
def test_an_edit_on_the_page_takes_the_key_and_deletes_nothing(world, whose, large):
    laptop = site(world, "laptop", {"page": "v1"}, None)
    if large:
        make_large(laptop.folder / "site/video")
    world.up(laptop)
    world.write({"page": "program", "photo": "a"})
    before = world.files()
    edit_on_page(world, with_key(laptop, whose))
    assert is_unchanged(edit_on_page(world, laptop))
    assert world.files() == before
    assert world.cluster.service("shop_web").spec.task.container.mounts[0].is_shared == (whose == "cluster")
