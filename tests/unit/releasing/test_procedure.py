"""Releases of a small repository, judged by git and sha256sum."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from distribution.release import ReleaseError
from distribution.release.clone import Clone
from distribution.release.procedure import release, run_steps
from distribution.release.progress import Progress
from distribution.release.steps import Step
from testbed.layout import CHECKOUT
from tests.programs import needs

pytestmark = [needs("git"), pytest.mark.long, pytest.mark.rest]


class Project:
    """A repository that is ready for its release, and steps that note each of their runs."""

    def __init__(self, home: Path) -> None:
        self.home, self.folder = home, home / "a clone"
        shutil.copytree(CHECKOUT / "scripts", self.folder / "scripts")
        (home / "runs").touch()
        (self.folder / ".gitignore").write_text("dist/\n")
        (self.folder / "pyproject.toml").write_text('[project]\nversion = "1.2.3"\n')
        self.shell("git init; git config user.name Ada; git config user.email ada@example.com")
        self.shell("echo '## 1.2.3' >CHANGELOG.md; git add .; git commit -m first")

    def shell(self, script: str) -> str:
        return subprocess.run(["sh", "-ec", script], cwd=self.folder, capture_output=True, text=True, check=True).stdout

    def progress(self) -> Progress:
        return Progress(Clone(self.folder), self.home / "cache")

    def runs(self) -> list[str]:
        return (self.home / "runs").read_text().split()

    def pytest_step(self, source: str, *options: str) -> Step:
        file = self.home / "test_sample.py"
        file.write_text(f"import pytest\n{source}")
        return Step("sample", (sys.executable, "-m", "pytest", file, *options), is_pytest=True)


def step(name: str, script: str = "true", **options) -> Step:
    return Step(name, ("sh", "-c", f"echo {name} >>../runs; {script}"), **options)


def until(file):
    return f"timeout 60 sh -c 'until [ -e ../{file} ]; do sleep 0.05; done'"


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/dev/null")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    return Project(tmp_path)


def test_a_release_has_a_tag_and_files_with_checksums_and_can_be_repeated(project):
    steps = [step("build", f"echo content >'{project.progress().files}/a.deb'")]
    for _ in range(2):
        release(project.progress(), steps)
        assert project.shell("git describe --exact-match") == "v1.2.3\n"
        assert project.shell("cd dist/release; LC_ALL=C sha256sum -c SHA256SUMS") == "REPORT.txt: OK\na.deb: OK\n"
    assert project.runs() == ["build"]


def test_a_package_that_was_deleted_from_the_cache_is_built_again(project):
    package = project.progress().files / "a.deb"
    steps = [step("build", f"echo content >'{package}'"), step("test")]
    run_steps(project.progress(), steps)
    package.unlink()
    release(project.progress(), steps)
    assert project.shell("cat dist/release/a.deb") == "content\n"
    assert project.runs() == ["build", "test", "build"]


def test_a_failure_prevents_the_tag_and_only_that_step_runs_again(project):
    steps = [step("a"), step("b", "test -e ../mended"), step("c")]
    with pytest.raises(ReleaseError, match=r"b\.log"):
        release(project.progress(), steps, accept_skips=True)
    assert project.shell("git tag") == ""
    assert not (project.folder / "dist").exists()

    project.shell("touch ../mended")
    release(project.progress(), steps)
    assert project.runs() == ["a", "b", "c", "b"]
    assert "earlier failures: 1" in project.shell("grep ^b: dist/release/REPORT.txt")


def test_a_killed_release_continues_at_the_step_that_it_was_in(project):
    steps = [step("a"), step("b", "test -e ../killed || kill -9 $PPID"), step("c")]
    program = f"""
from pathlib import Path
from distribution.release.procedure import release
from distribution.release.progress import Clone, Progress, Step
release(Progress(Clone(Path({str(project.folder)!r})), Path({str(project.home)!r}, "cache")), {steps!r})
"""
    assert subprocess.run([sys.executable, "-c", program], cwd=CHECKOUT, check=False).returncode == -9
    project.shell("flock ../cache/*/lock touch ../killed")  # waits for the end of the step

    release(project.progress(), steps)
    assert project.runs() == ["a", "b", "b", "c"]


def test_two_steps_may_share_the_machine_and_others_have_it_alone(project):
    steps = [
        step("first", "sleep 0.3; touch ../first"),
        step("long", f"test -e ../first && {until('third')} && sleep 0.3 && touch ../long", shares_machine=True),
        step("second", "sleep 0.3; touch ../second", shares_machine=True),
        step("third", "test -e ../second && touch ../third", shares_machine=True),
        step("last", "test -e ../long"),
    ]
    run_steps(project.progress(), steps)
    assert sorted(project.runs()) == ["first", "last", "long", "second", "third"]


def test_ctrl_c_lets_both_steps_clean_up_and_counts_neither(project):
    cleans_up = "trap 'sleep 0.2; echo cleaned >>../runs; exit' INT; touch ../$NAME; {}; while :; do sleep 0.05; done"
    interrupts = f"{until('a')}; {until('waits')}; kill -INT $PPID"  # not while the release is still starting this step
    steps = [
        step("a", "NAME=a; " + cleans_up.format("true"), shares_machine=True),
        step("b", "NAME=b; " + cleans_up.format(interrupts), shares_machine=True),
    ]
    program = f"""
import signal, time
from pathlib import Path
from distribution.release.procedure import release
from distribution.release.progress import Clone, Progress, Step
signal.signal(signal.SIGINT, signal.default_int_handler)
def note_and_sleep(seconds, sleep=time.sleep):
    Path({str(project.home)!r}, "waits").touch()
    sleep(seconds)
time.sleep = note_and_sleep
release(Progress(Clone(Path({str(project.folder)!r})), Path({str(project.home)!r}, "cache")), {steps!r})
"""
    assert subprocess.run([sys.executable, "-c", program], cwd=CHECKOUT, check=False).returncode == -2
    assert sorted(project.runs()) == ["a", "b", "cleaned", "cleaned"]
    assert project.progress().report(steps) == "a: not run\nb: not run\n"


def test_results_do_not_count_for_another_commit(project):
    run_steps(project.progress(), [step("a")])
    project.shell("git commit --allow-empty -m second")
    run_steps(project.progress(), [step("a")])
    assert project.runs() == ["a", "a"]
    assert project.shell("git tag") == ""


@pytest.mark.parametrize("change", ["echo >>CHANGELOG.md", "touch new.py", "git commit --allow-empty -m second"])
def test_a_step_during_which_the_clone_changed_does_not_count(project, change):
    progress, steps = project.progress(), [step("a", change)]
    with pytest.raises(ReleaseError, match="commit"):
        release(progress, steps)
    assert progress.report(steps) == "a: not run\n"


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        ("touch new.py", "new.py is not as committed"),
        ("git tag v1.2.3; git commit --allow-empty -m second", "tag of another commit"),
        ("sed -i '1i ## Unreleased' CHANGELOG.md; git commit -am second", "the heading '## 1.2.3'"),
        ("git config user.name ''", "set user.name"),
    ],
)
def test_what_would_stop_the_tag_is_refused_before_any_step(project, monkeypatch, mistake, message):
    monkeypatch.delenv("GIT_COMMITTER_NAME", raising=False)
    project.shell(mistake)
    with pytest.raises(ReleaseError, match=message):
        release(project.progress(), [step("a")])
    assert project.runs() == []


def test_two_runs_do_not_overlap(project):
    with project.progress().locked(), pytest.raises(ReleaseError, match="another run"):
        release(project.progress(), [step("a")])


def test_a_skipped_test_prevents_the_tag_until_it_is_accepted_and_is_then_named(project):
    sample = project.pytest_step("""
def test_good(): ...
def test_s3(): pytest.skip("no server")
def test_image(): pytest.skip("for other forms")
""")
    with pytest.raises(ReleaseError, match="--accept-skips"):
        release(project.progress(), [sample])
    assert project.shell("git tag") == ""

    release(project.progress(), [sample], accept_skips=True)
    for text in (project.shell("git cat-file tag v1.2.3"), project.shell("cat dist/release/REPORT.txt")):
        assert "sample: INCOMPLETE" in text
        assert text.endswith("tests passed: 1\n    skipped test_s3: no server\n")


def test_a_step_that_ran_no_test_has_failed(project):
    with pytest.raises(ReleaseError, match="failed"):
        release(project.progress(), [project.pytest_step("def test_good(): ...", "--collect-only")])


def test_a_filter_in_the_shell_hides_no_test(project, monkeypatch):
    monkeypatch.setenv("PYTEST_ADDOPTS", "-k good")
    with pytest.raises(ReleaseError, match="failed"):
        release(project.progress(), [project.pytest_step("def test_good(): ...\ndef test_bad(): assert False")])
