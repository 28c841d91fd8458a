"""GitHub's workflows are valid, and leave all work to scripts that also run elsewhere."""

import os
import re
import subprocess

import pytest
import yaml

from testbed import clients
from testbed.errors import RequirementMissing
from testbed.layout import CHECKOUT

WORKFLOWS = sorted(CHECKOUT.glob(".github/workflows/*"))


@pytest.mark.timeout(900)  # it may have to fetch the program
def test_actionlint_finds_nothing():
    try:
        program = clients.actionlint()
    except RequirementMissing as error:
        pytest.skip(str(error))
    alone = ("-shellcheck=", "-pyflakes=")  # it would use whichever versions the machine has
    done = subprocess.run([program, *alone, *WORKFLOWS], cwd=CHECKOUT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_each_command_is_one_of_our_scripts():
    jobs = [job for file in WORKFLOWS for job in yaml.safe_load(file.read_text())["jobs"].values()]
    commands = [step["run"] for job in jobs for step in job["steps"] if "run" in step]
    assert commands
    for command in commands:
        call = re.fullmatch(r'sudo env "PATH=\$PATH" (scripts/\w+)( [\w-]+| \$\{\{[^}]*}})*', command)
        assert call, command
        assert os.access(CHECKOUT / call[1], os.X_OK)
