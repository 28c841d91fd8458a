"""Our reading of `.gitignore` files, against git's."""

import random
import subprocess

import pytest
from swarm_api.compose._file_scan import FileScan
from swarm_api.compose._folder_listing import FolderListing
from swarm_api.compose.file_source import DISK
from swarm_api.spec._sent_files import IGNORED

from tests.unit.project_folders.world import Checkout, change

pytestmark = [pytest.mark.long, pytest.mark.rest]
FOLDERS = ("", "data/", "data/keep/", "src/", "src/data/")
FILES = [folder + name for folder in FOLDERS for name in ("a.log", "b c", "été", "README")]
PATTERNS = (
    "data",
    "data/",
    "/data",
    "data/*",
    "data/**",
    "**/keep",
    "*.log",
    "*",
    "*/",
    "b c",
    "été",
    "[ab]*",
    "[",
    "src/*/a.log",
    "README ",
    "keep/",
    "[!a]*.???",
    "src/**/a.log",
    r"b\ c",
    "[[:upper:]]**",
)


@pytest.mark.parametrize("start, ending", [("", "\n"), ("\ufeff", "\r\n")], ids=["plain", "from Windows"])
def test_the_same_files_are_ignored(tmp_path, start, ending):
    folder, chance = Checkout(tmp_path / "shop", {}, []).folder, random.Random(ending)
    change(folder, dict.fromkeys(FILES, ""))
    for _ in range(60):
        rules = {}
        for path in (".gitignore", "src/.gitignore"):
            lines = [chance.choice(("", "", "!")) + pattern for pattern in chance.sample(PATTERNS, 3)]
            rules[path] = start + ending.join(lines)
        change(folder, rules)
        of_git = subprocess.check_output(["git", "-C", folder, "ls-files", "-zoi", "--exclude-standard"], text=True)
        entries = FolderListing(FileScan(DISK), folder, folder, lambda _: True, ()).entries()
        assert {path for path in FILES if entries[path].git == IGNORED} == set(of_git.split("\0")) & set(FILES), rules
