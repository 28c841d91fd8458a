"""The tutorial, line by line, on new machines; then the commands of the pages for newcomers, on its cluster."""

import re
import shutil
from pathlib import Path

import pytest

from testbed import artifacts, roots
from testbed.cluster import Testbed
from testbed.errors import CommandFailed
from testbed.host import Host
from testbed.images import catalogue
from testbed.process import wait_until
from tests import manual

pytestmark = pytest.mark.soak

STEP = re.compile(r"^```sh\n(.*?)^```\n(?:```text\n(.*?)^```)?", re.DOTALL | re.MULTILINE)


class Shell:
    """A user's shell: it remembers its working folder."""

    def __init__(self, host: Host, folder: Path) -> None:
        self._host, self._folder = host, str(folder)
        self._config = folder / "config"

    def run(self, lines: str) -> str:
        script = f"export XDG_CONFIG_HOME={self._config}; cd {self._folder}\n{lines}\nprintf '\\0%s' $PWD"
        output, _, self._folder = self._host.run(["bash", "-ec", script], timeout_s=240).stdout.rpartition("\0")
        return output

    def expect(self, lines: str, output: str) -> None:
        """A reader takes a moment between two steps; a test tries again."""

        def prints_it() -> bool:
            try:
                return self.run(lines) == output
            except CommandFailed:
                return False

        wait_until(prints_it, f"{lines!r} to print {output!r}", 60, 0.5)


@pytest.fixture(scope="module")
def shell(testbed: Testbed, tmp_path_factory: pytest.TempPathFactory) -> Shell:
    machines = testbed.renew_machines(["bookworm"] * 3, installed=roots.ENGINE_AND_DEPENDENCIES)
    for machine in machines:  # they reach no registry
        machine.run(["systemctl", "start", "docker"])
        catalogue.load([machine], ["busybox:local"])
        machine.run(["docker", "tag", "busybox:local", "busybox"])
    # The testbed's sshd reads only its own file of keys. Debian's reads each user's, which the backup target needs.
    machines[0].shell("sed -i 's|$| .ssh/authorized_keys|' /etc/ssh/sshd_config.d/testbed.conf; systemctl reload ssh")
    folder = tmp_path_factory.mktemp("tutorial")
    shutil.copy(artifacts.deb(), folder)
    return Shell(testbed.add_laptop(), folder)


@pytest.mark.timeout(900)
def test_the_tutorial(shell: Shell) -> None:
    steps = STEP.findall(manual.read("start/tutorial.md"))
    assert steps
    for lines, output in steps:
        if output:
            shell.expect(lines, output)
        else:
            shell.run(lines)


@pytest.mark.parametrize("tool", ["docker-compose", "kubernetes", "docker-swarm"])
def test_a_table_of_commands(shell: Shell, tool: str) -> None:
    commands = re.findall(r"\| `(swarm-cli .+)` \|", manual.read(f"start/coming-from.md#{tool}"))
    assert commands
    for command in commands:
        shell.run(command)
