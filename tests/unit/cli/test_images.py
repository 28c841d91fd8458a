"""The commands for images and volumes, as someone types them who knows docker."""
# ruff: noqa: N802 - the names of RPCs

import re
import shlex
import stat
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from google.protobuf.message import Message
from swarm_api.containers_pb2 import DeleteVolumeDataResponse
from swarm_api.images_pb2 import Image, ImageOnNode, NodeImages, RemoveImageRequest, RemoveImageResponse
from swarm_api.node_volumes_pb2 import VolumeCopy
from swarm_api.transfers_pb2 import TransferSource
from swarm_api.volumes_pb2 import FilePart, RestoreVolumeRequest, RestoreVolumeResponse, VolumeChunk
from swarm_manager.errors import RefusedError

from tests import manual
from tests.unit.cli.conftest import Run
from tests.unit.engines_with_images import EnginesWithImages
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

WEB, OLD, TOOL, NAMELESS = (f"sha256:{digits * 8}" for digits in ("abcd1111", "abcd2222", "db333333", "44444444"))
PIN = f"shop-web:{OLD.replace(':', '-')}"
SHORT_PIN = "shop-web:sha256-abcd2222abcd"


class Engines(EnginesWithImages):
    """All nodes share one engine, in which each volume has one file."""

    def __init__(self) -> None:
        super().__init__()
        self.images = {WEB: ["shop-web:7"], OLD: [PIN], TOOL: ["tool:1", "tool:2"], NAMELESS: []}
        self.restored: list[bytes] = []
        self.of_ended_tasks: set[str] = set()  # names of images that stopped containers have

    async def ListImages(self, _: object) -> Message:
        return NodeImages(images=[Image(id=key, engine_id=key, names=names) for key, names in self.images.items()])

    async def RemoveImage(self, requests: AsyncIterator[bytes]) -> Message:
        request = RemoveImageRequest.FromString(await anext(requests))
        name = request.image.name
        if name in self.of_ended_tasks and not request.force:
            raise RefusedError("A container is using it.")
        others = {key: [one for one in names if one != name] for key, names in self.images.items() if key != name}
        self.images = {key: names for key, names in others.items() if names or not self.images[key]}
        return RemoveImageResponse()

    async def LookUpImage(self, requests: AsyncIterator[bytes]) -> Message:
        name = ImageOnNode.FromString(await anext(requests)).name
        return ImageOnNode(id=next((key for key, names in self.images.items() if name in (key, *names)), ""))

    async def OfferImage(self, _: object) -> Message:
        return TransferSource()

    async def MeasureVolume(self, _: object) -> Message:
        return VolumeCopy(size_bytes=1)

    async def DeleteVolumeData(self, _: object) -> Message:
        return DeleteVolumeDataResponse()

    async def BackupVolume(self, _: object) -> Message:
        return VolumeChunk(parts=[FilePart(path=b"file", mode=stat.S_IFREG)], is_last=True)

    async def RestoreVolume(self, requests: AsyncIterator[bytes]) -> Message:
        while not (chunk := RestoreVolumeRequest.FromString(await anext(requests)).chunk).is_last:
            assert not chunk.parts
        self.restored += [part.path for part in chunk.parts]
        return RestoreVolumeResponse()


@pytest.fixture(autouse=True)
def engines(cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Engines:
    """The working folder is shop, and this machine's docker has the image shop-web:7."""
    docker = tmp_path / "docker"
    docker.write_text(f'#!/bin/sh\ncase "$5" in shop-web:7|abcd1111) echo {WEB};; esac\n')
    docker.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    cluster.nodes.engines = found = Engines()
    return found


def names(swarm: Run, *arguments: str) -> list[str]:
    return swarm(*arguments, "-q").out.split()


def printed(page: str) -> list[list[str]]:
    """The commands of a page that `commands` leaves out: those after a prompt, and those in the text."""
    found = re.findall(r"^\$ swarm-cli (.*)|`swarm-cli (.*?)`", manual.read(page), re.MULTILINE)
    return [shlex.split("".join(groups)) for groups in found]


def test_the_commands_of_the_page_on_images_run(cluster: ServedCluster, swarm: Run, engines: Engines) -> None:
    cluster.add_node("n2")
    for command in printed("use/images.md#images-on-the-nodes"):
        done = swarm(*command, *(["--yes"] if "prune" in command else []))
        assert done.code == 0, (command, done.err)
    assert WEB not in engines.images


def test_the_commands_of_the_page_on_volumes_run(cluster: ServedCluster, swarm: Run, engines: Engines) -> None:
    cluster.add_node("n3")
    Path("compose.yaml").write_text("services: {web: {image: nginx}}")
    removal = ["volume", "rm", "db_data"]
    swarm("service", "create", "--name", "db", "--mount", "source=db_data,target=/var/lib/postgresql", "postgres")
    found = printed("reference/volumes.md")
    found.remove(removal)
    found += [["volume", "backup", "db_data", "db.tar.gz"], ["volume", "restore", "--node=n3", "db_copy", "db.tar.gz"]]
    for command in (*found, ["volume", "ls", "--size"], ["service", "rm", "db"], removal):
        assert (done := swarm(*command)).code == 0, (command, done.err)
    assert (engines.restored, names(swarm, "volume", "ls")) == ([b"file"], ["db_copy"])


def test_a_digest_is_short_for_people_and_whole_for_scripts(swarm: Run) -> None:
    assert f"{SHORT_PIN} " in swarm("image", "ls").out
    assert swarm("image", "ls", "--no-trunc", SHORT_PIN).out.splitlines()[1].split()[:2] == [PIN, OLD]
    assert PIN in names(swarm, "image", "ls")
    assert swarm("image", "inspect", "--format", "{{.Node}} {{.Id}}", SHORT_PIN).out == f"n1 {OLD}\n"


def test_the_row_of_a_digest_has_the_nodes_that_also_have_a_tag(
    cluster: ServedCluster, swarm: Run, engines: Engines, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.add_node("n2")
    tags = iter([[PIN], [PIN, "shop-web:latest"]])

    async def list_images(_: object) -> Message:
        return NodeImages(images=[Image(id=OLD, names=next(tags))])

    monkeypatch.setattr(engines, "ListImages", list_images)
    assert f"{PIN} n1, n2\n" in swarm("image", "ls", "--format", "{{.Name}} {{.Nodes}}").out


@pytest.mark.parametrize(
    ("arguments", "wanted"),
    [
        ("shop-*", ["shop-web:7", PIN]),
        ("tool", ["tool:1", "tool:2"]),
        ("--filter reference=*:2 --filter reference=*:7", ["shop-web:7", "tool:2"]),
        ("--filter dangling=true", ["444444444444"]),
        ("--filter dangling=false --filter node=n1", ["shop-web:7", PIN, "tool:1", "tool:2"]),
    ],
)
def test_images_are_filtered(swarm: Run, arguments: str, wanted: list[str]) -> None:
    assert names(swarm, "image", "ls", *arguments.split()) == wanted


def test_a_filter_chooses_nodes_and_refuses_wrong_values(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    assert swarm("image", "ls", "-f", "node=n2", "-o", "{{.Repository}} {{.Tag}} {{.Nodes}}", "*:7").out == (
        "shop-web 7 n2\n"
    )
    assert "no node 'n9'" in swarm("image", "ls", "-f", "node=n9").err
    assert swarm("image", "ls", "-f", "dangling=maybe").code == 2


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        ("abcd", "The IDs of several images begin with abcd; give more digits."),
        ("db", "No node has an image db; 'swarm-cli image ls' lists"),
        ("tool", "No node has an image tool; there is tool:1, tool:2."),
        ("shop-wbe:7", "did you mean 'shop-web:7'?"),
    ],
)
def test_rm_guesses_no_image(swarm: Run, engines: Engines, name: str, problem: str) -> None:
    assert problem in swarm("image", "rm", name).err
    assert len(engines.images) == 4


def test_rm_takes_the_start_of_an_id_and_goes_on_after_a_failure(swarm: Run, engines: Engines) -> None:
    done = swarm("image", "rm", "nope", "db33", "sha256:abcd1", SHORT_PIN)
    assert (done.code, list(engines.images)) == (1, [NAMELESS])
    assert "1 of 4 removals failed: nope" in done.err


@pytest.mark.parametrize(("kept", "removed"), [("tool:2", ["tool:1", "tool:2"]), (PIN, [PIN])])
def test_rm_spares_what_a_rollback_needs(swarm: Run, engines: Engines, kept: str, removed: list[str]) -> None:
    engines.images[OLD].append("shop-web:latest")
    swarm("service", "create", "-d", "--name", "web", kept)
    swarm("service", "update", "-d", "--image", "nginx", "web")
    assert "give up the rollback" in swarm("image", "rm", *removed).err
    assert any(kept in one for one in engines.images.values())
    assert swarm("image", "rm", "--force", kept).code == 0
    assert "shop-web:latest" in engines.images[OLD]


def test_rm_with_force_removes_the_image_of_an_ended_task(swarm: Run, engines: Engines) -> None:
    engines.of_ended_tasks.add("shop-web:7")
    assert (swarm("image", "rm", "shop-web:7").code, WEB in engines.images) == (1, True)
    assert (swarm("image", "rm", "--force", "shop-web:7").code, WEB in engines.images) == (0, False)


def test_an_image_that_a_node_has_not_reported_yet_causes_no_warning(swarm: Run, engines: Engines) -> None:
    engines.registry = {}
    assert "not pinned" not in swarm("service", "create", "-d", "--name", "web", "shop-web:7").err
    assert "not pinned" in swarm("service", "create", "-d", "--name", "other", "shop-web:8").err


def test_prune_says_what_it_would_remove_and_why_it_removed_nothing(swarm: Run) -> None:
    assert "loaded by hand" in swarm("image", "prune", "--all").err
    assert "need --all" in swarm("image", "prune", "-f").err
    assert f"Removed {SHORT_PIN} from n1" in swarm("image", "prune", "-af").out
    assert "No image is unused" in swarm("image", "prune", "-af").err


def test_push_takes_no_id_and_names_the_nodes_that_it_left_out(cluster: ServedCluster, swarm: Run) -> None:
    assert "abcd1111 is an ID" in swarm("image", "push", "abcd1111").err
    cluster.add_node("n2")
    cluster.lose_node("n2")
    done = swarm("image", "push", "shop-web:7")
    assert done.code == 0 and "were left out: n2" in done.err


def test_down_removes_earlier_builds_unless_a_service_needs_them(swarm: Run, engines: Engines) -> None:
    Path("compose.yaml").write_text("services: {web: {build: .}}")
    needed = f"shop-web:{WEB.replace(':', '-')}"
    engines.images[WEB] = [needed]
    swarm("service", "create", "-d", "--name", "other", needed)
    swarm("service", "update", "-d", "--image", "nginx", "other")
    assert swarm("down", "--rmi", "local").code == 0
    assert list(engines.images) == [WEB, TOOL, NAMELESS]


@pytest.mark.parametrize(
    ("command", "hint"),
    [
        ("rmi web", "did you mean 'image rm'?"),
        ("image pull nginx", "did you mean 'swarm-cli pull'?"),
        ("system prune", "did you mean 'swarm-cli image prune'?"),
        ("images", "'swarm-cli image ls' lists all images"),
        ("push web:1", "'swarm-cli image push' copies"),
        ("pull library/nginx", "is an image, not a service"),
        ("volume move db", "'swarm-cli volume move db NODE'"),
    ],
)
def test_a_habit_from_docker_leads_to_our_command(swarm: Run, command: str, hint: str) -> None:
    done = swarm(*command.split())
    assert done.code and hint in done.err


def test_a_warning_is_about_the_services_that_were_named(swarm: Run) -> None:
    Path("compose.yaml").write_text("services: {web: {build: ., image: web}, db: {image: redis}}")
    for command in ("build", "push"):
        assert "No service that you named has" in swarm(command, "db").err


def test_volumes_say_where_they_went_and_whether_they_dangle(swarm: Run) -> None:
    swarm("service", "create", "-d", "--mount", "source=used,target=/d", "nginx")
    swarm("volume", "create", "spare")
    assert "spare: nothing to copy; its place is n1" in swarm("volume", "move", "spare", "n1").err
    assert swarm("volume", "backup", "spare", "spare.tgz").out == "Saved the volume spare to spare.tgz.\n"
    assert [names(swarm, "volume", "ls", "-f", f"dangling={one}") for one in (1, 0)] == [["spare"], ["used"]]


def test_create_says_what_docker_would_refuse(swarm: Run) -> None:
    assert "one character" in swarm("volume", "create", "d").err
    assert "No node reports the driver nope" in swarm("volume", "create", "-d", "nope", "data").err
    assert not swarm("volume", "create", "-d", "local", "other").err


def test_a_file_that_is_no_backup_creates_no_volume(swarm: Run) -> None:
    Path("notes").write_text("text")
    assert "not a .tar.gz file" in swarm("volume", "restore", "--node", "n1", "db", "notes").err
    assert names(swarm, "volume", "ls") == []


def test_prune_goes_on_after_a_volume_on_a_node_that_is_down(cluster: ServedCluster, swarm: Run) -> None:
    cluster.add_node("n2")
    for name, node in (("away", "n2"), ("here", "n1")):
        swarm("volume", "create", name)
        swarm("volume", "move", name, node)
    cluster.lose_node("n2")
    assert swarm("volume", "prune", "-af").code == 1
    assert names(swarm, "volume", "ls") == ["away"]
