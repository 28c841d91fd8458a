"""Names, depths and variables that ordinary projects do not have."""

import io
import os
import subprocess
import sys
import tarfile

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.file_source import MemoryFile, MemoryFiles
from swarm_api.compose.load import load
from swarm_api.project.build_context import BuildContext
from swarm_api.text._quoting import shell_word
from swarm_manager.errors import StartError


@pytest.mark.parametrize("word", ["/app data", "a\nb", "it's", '"$(x)"', "~/*;`x`", "a\\b\t!", "/größe", "#{a,b}"])
def test_a_shell_reads_a_quoted_word_as_it_was(word):
    command = f"printf '%s|' {shell_word(word)}"
    assert "\n" not in command
    assert subprocess.run(["bash", "-c", command], capture_output=True, check=True).stdout == f"{word}|".encode()


def test_the_remedy_for_a_damaged_manager_moves_its_folder(tmp_path):
    folder = tmp_path / "My Disk (2)"
    folder.mkdir()
    command = str(StartError.for_damage("It is damaged", folder)).split("'")[1]
    subprocess.run(["sh", "-c", command], check=True)
    assert [path.name for path in tmp_path.iterdir()] == ["My Disk (2).damaged"]


def test_folders_may_lie_deeper_than_the_stack():
    depth = sys.getrecursionlimit() + 1
    files = MemoryFiles({"d/" * depth + "f": MemoryFile(b"")})
    assert list(files.walk(files.working_folder()))[-1][1:] == ([], ["f"])


def test_the_env_file_can_be_turned_off(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {web: {image: '${TAG:-production}'}}")
    (tmp_path / ".env").write_text("TAG=development")

    def image(value, **options):
        project = load([str(tmp_path / "compose.yaml")], environ={"COMPOSE_DISABLE_ENV_FILE": value}, **options)
        return project.services["web"]["image"]

    assert (image("1"), image("false")) == ("production", "development")
    assert image("1", env_files=[str(tmp_path / ".env")]) == "development"
    with pytest.raises(ComposeError, match="true or false"):
        image("yes")


def test_a_build_gets_the_archive_that_tarfile_writes(tmp_path):
    (tmp_path / "compose.yaml").write_text("services: {web: {build: .}}")
    (tmp_path / "a").mkdir()
    for name in ("Dockerfile", "a/größe", "a.b", "n" * 100, "n" * 101, os.fsdecode(b"\xff"), "old"):
        (tmp_path / name).write_text("FROM scratch\n")
    os.utime(tmp_path / "old", (-5, -5))
    (tmp_path / "a.b").chmod(0o4750)
    (tmp_path / "link").symlink_to("a")
    context = BuildContext(convert(load([str(tmp_path / "compose.yaml")]), "shop").builds[0])
    digest, sent = context.digest(), b"".join(context)
    with tarfile.open(fileobj=io.BytesIO(sent)) as archive:
        assert archive.getnames() == [str(path.relative_to(tmp_path)) for path in sorted(tmp_path.rglob("*"))]
        for entry in archive:
            found = (tmp_path / entry.name).lstat()
            assert (entry.mode, entry.mtime) == (found.st_mode & 0o7777, int(found.st_mtime))
            assert sent[entry.offset : entry.offset_data] == entry.tobuf(tarfile.GNU_FORMAT)
    assert context.sent_digest == digest
