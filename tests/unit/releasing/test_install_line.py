"""The release notices a computer on which the README's install line fails or compiles."""

import shutil
import zipfile
from pathlib import Path

import pytest
from swarm_cli.packaging.cache import INSTALL_LINE

from distribution.release import ReleaseError
from distribution.release.install_line import Computer, install_line, problems, resolver_options
from testbed.layout import CHECKOUT


def test_the_manual_and_the_client_give_the_line_of_the_readme() -> None:
    assert install_line(CHECKOUT) == INSTALL_LINE
    assert INSTALL_LINE in (CHECKOUT / "docs/start/install.md").read_text()


@pytest.mark.parametrize(
    ("options", "sentence"),
    [
        ("--no-build", "takes any Python"),
        ("--python 3.13", "may compile"),
        ("--python 3.13 --no-build --no-binary-package 'raftswarm immutables'", "may compile"),
    ],
)
def test_a_line_that_may_compile_is_refused(options: str, sentence: str) -> None:
    with pytest.raises(ReleaseError, match=sentence):
        resolver_options(f"uv tool install . {options}")


@pytest.mark.long
def test_the_computers_without_a_wheel_are_named(tmp_path: Path) -> None:
    shutil.copy(CHECKOUT / "README.md", tmp_path)
    (tmp_path / "pyproject.toml").write_text('project.dependencies = ["needed"]\nbuild-system.requires = []\n')
    with zipfile.ZipFile(tmp_path / "needed-1-cp312-abi3-macosx_15_0_arm64.whl", "w") as wheel:
        wheel.writestr("needed-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: needed\nVersion: 1\n")
    macs = [Computer("aarch64-apple-darwin", version) for version in ("14.0", "15.0")]
    index = ["--no-index", "--no-cache", f"--find-links={tmp_path}"]
    found = problems(tmp_path, [*macs, Computer("x86_64-manylinux_2_28")], index)
    assert [problem.partition(":")[0] for problem in found] == ["aarch64-apple-darwin 14.0", "x86_64-manylinux_2_28"]
