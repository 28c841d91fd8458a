"""The commit that a stack's history shows."""

import subprocess

from swarm_api.project._commit import commit_of

from tests.programs import needs


@needs("git")
def test_a_project_is_described_by_its_commit(tmp_path):
    def git(*arguments):
        identity = ("-c", "user.name=Ann", "-c", "user.email=ann@example.com", "-c", "commit.gpgsign=false")
        return subprocess.check_output(["git", *identity, *arguments], cwd=tmp_path, text=True).strip()

    assert commit_of(tmp_path) == ""
    (tmp_path / "compose.yaml").write_text("services: {}")
    git("init", "-q")
    git("add", ".")
    git("commit", "-qm", "Add coupons")
    described = f"{git('rev-parse', '--short', 'HEAD')} Add coupons"
    assert commit_of(tmp_path) == described
    (tmp_path / "unknown").mkdir()
    assert commit_of(tmp_path / "unknown") == ""
    (tmp_path / "compose.yaml").write_text("")
    assert commit_of(tmp_path) == f"{described} (with uncommitted changes)"
