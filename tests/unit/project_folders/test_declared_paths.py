"""`x-files` on single files, on paths inside other mounts, and on paths that begin missing or empty."""

import re

import pytest
import yaml
from swarm_api.client.errors import ClientError
from swarm_api.compose.convert import convert

from tests.unit.project_folders.test_declared_folders import copies, edit_on_page, site, with_key
from tests.unit.project_folders.world import bind, files_in, is_unchanged, make_large

pytestmark = [pytest.mark.long, pytest.mark.rest]
read_only_or_not = pytest.mark.parametrize("read_only", [False, True], ids=["writable", "read-only"])


def with_mounts(checkout, **mounts):
    checkout.compose({service: {"volumes": volumes} for service, volumes in mounts.items()})
    return checkout


@pytest.mark.parametrize("whose", ["cluster", "checkout"])
@pytest.mark.parametrize("outer", ["./site:/app", "./site:/app:ro"])
def test_a_path_that_cannot_be_nested_needs_the_line_that_the_refusal_names(world, whose, outer):
    laptop = world.checkout("laptop", {"site/db": "first", "site/page": "a"}, [])
    inner = bind("./site/db", "/db", whose)
    with pytest.raises(ClientError, match="shop_jobs") as refusal:
        world.up(with_mounts(laptop, web=[inner], jobs=[outer]))
    line = yaml.safe_load(re.search(r"\{.*\}", str(refusal.value))[0])
    assert line == bind("./site/db", "/app/db", whose, read_only=outer.endswith(":ro"))
    world.up(with_mounts(laptop, web=[inner], jobs=[outer, line]))
    world.write({"db": "written"}, "/db")
    assert world.files("/app/db", "jobs") == {"db": "written"}


INNER_PATHS = {
    "small": {"site/db/rows": "first"},
    "large": {"site/db/rows": "first"},
    "empty": {"site/db/.gitkeep": ""},
    "missing": {},
    "file": {"site/db": "first"},
}


@pytest.mark.parametrize("whose", ["cluster", "checkout"])
@pytest.mark.parametrize("inner", INNER_PATHS)
@pytest.mark.parametrize(("outer", "target"), [(".", "/app/site/db"), ("./site", "/app/db")], ids=["project", "folder"])
@pytest.mark.parametrize("outer_key", [None, "checkout"])
@read_only_or_not
def test_both_services_have_the_same_files_or_the_deploy_is_refused(
    world, whose, inner, outer, target, outer_key, read_only
):
    laptop = world.checkout("laptop", {"site/page": "a", **INNER_PATHS[inner]}, ["db"])
    if inner == "large":
        make_large(laptop.folder / "site/db/big")
    with_mounts(laptop, web=[bind("./site/db", "/db", whose)], jobs=[bind(outer, "/app", outer_key, read_only)])
    if inner == "file" or (inner, whose) == ("missing", "checkout"):
        with pytest.raises(ClientError, match=f"target: {target}," if inner == "file" else "lacks site/db"):
            world.up(laptop)
        assert not world.cluster.snapshot.services
        return
    world.up(laptop)
    assert world.files(target, "jobs") == world.files("/db")
    world.write({"new": "written"}, "/db")
    assert world.folder(target, "jobs") == world.folder("/db")
    assert world.files(target, "jobs").keys() >= {"new", *files_in(laptop.folder / "site/db")} - {".gitkeep"}


@pytest.mark.parametrize("outer", ["writable", "written", "read-only"])
@pytest.mark.parametrize(("path", "file"), [(".env", ".env"), ("certs", "certs/key")])
@pytest.mark.parametrize("mine", ["development", None])
def test_a_new_mount_of_the_cluster_does_not_replace_what_an_outer_folder_has(world, outer, path, file, mine):
    project = bind(".", "/app", "checkout", read_only=outer == "read-only")
    laptop = world.checkout("laptop", {"code": "a", file: "production"}, [path], project)
    world.up(laptop)
    if outer == "written":
        world.write({"log": "a"})
    with_mounts(laptop, web=[project, bind(f"./{path}", f"/app/{path}", "cluster", read_only=True)])
    laptop.edit({path: None}).edit({file: mine})
    if outer == "read-only":
        world.up(laptop)
        references = world.cluster.service("shop_web").spec.task.container.configs
        assert [one.target.name for one in references if path in one.target.name] == [f"/app/{path}"]
        assert b"production" in copies(world)
        return
    with pytest.raises(ClientError, match=rf"/app/{path}.*--allow-mount-changes"):
        world.up(laptop)
    response = world.up(laptop.edit({file: "production"}), allow_mount_changes=outer == "written")
    assert not [warning for warning in response.warnings if "removes" in warning]
    assert is_unchanged(world.up(laptop.edit({file: "development"})))


@pytest.mark.parametrize("first", [{}, {"uploads/logo": "a"}], ids=["missing", "with files"])
def test_a_folder_of_the_cluster_is_shown_in_the_whole_project_without_a_word(world, first):
    mounts = {"web": [bind("./uploads", "/up", "cluster")], "jobs": [".:/app"]}
    world.up(with_mounts(world.checkout("laptop", {"code": "a", **first}, ["uploads"]), **mounts))
    world.write({"photo": "a"}, "/up")
    clone = with_mounts(world.checkout("clone", {"code": "a"}, ["uploads"]), **mounts)
    assert not convert(world.project(clone), "shop").warnings
    assert is_unchanged(world.up(clone))
    assert "photo" in world.files("/app/uploads", "jobs")


@read_only_or_not
def test_a_file_that_was_missing_at_first_arrives_with_the_flag_that_is_named(world, read_only):
    laptop = site(world, "laptop", {}, "cluster", read_only=read_only)
    world.up(laptop)
    with pytest.raises(ClientError, match="--allow-mount-changes"):
        world.up(laptop.edit({"site": "first"}))
    world.up(laptop, allow_mount_changes=True)
    assert is_unchanged(world.up(laptop.edit({"site": "second"})))
    assert is_unchanged(world.up(site(world, "clone", {}, "cluster", read_only=read_only)))
    world.down()
    world.up(laptop)
    if read_only:
        assert not world.cluster.service("shop_web").spec.task.container.mounts
        assert b"first" in copies(world)
    else:
        assert world.files() == {"site": "first"}


def test_a_written_file_stays_writable_with_either_value_and_without_the_key(world):
    laptop = world.checkout("laptop", {"site": "mine"}, [], bind("./site", "/app", "cluster"))
    world.up(laptop)
    world.write({"site": "saved"})
    world.up(with_key(laptop, None))
    assert world.files() == {"site": "saved"}
    world.up(with_key(laptop, "checkout"))
    assert not world.cluster.service("shop_web").spec.task.container.mounts[0].read_only
    assert world.files() == {"site": "saved"}
    world.up(laptop.edit({"site": "edited"}))
    assert world.files() == {"site": "edited"}


@read_only_or_not
@pytest.mark.parametrize("was_built", [False, True])
def test_an_empty_folder_of_the_checkout_becomes_no_volume_for_data(world, read_only, was_built):
    laptop = site(world, "laptop", {".gitkeep": ""}, "checkout", read_only=read_only, scale=2)
    if was_built:
        world.up(laptop.edit({"site/old": "a"}))
        world.up(laptop.edit({"site/old": None}), overwrite_files="/app")
    world.up(laptop)
    assert "old" not in world.files()
    assert is_unchanged(world.up(laptop))
    edit_on_page(world, laptop)
    world.up(laptop.edit({"site/page": "built"}))
    assert b"built" in copies(world)
    assert not world.cluster.snapshot.volumes
    world.down(remove_volumes=True)
    assert not [path for node in world.workers for path in files_in(world.root / node) if path.endswith("page")]
