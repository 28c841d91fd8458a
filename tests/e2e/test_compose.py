"""The examples, as their READMEs say, and what keys of a compose file mean on real engines."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import TEST_IMAGES
from testbed.layout import CHECKOUT
from testbed.swarm import Swarm

#: No image can be pulled: Debian's builds of the same programs get the names of the public images.
STAND_INS = {"busybox:1.37": "busybox:local", "redis:7": "rnn-redis:1", "nginx:1.27": "rnn-front:1"}
KEYS = """
x-one: &one {image: "busybox:local", init: true, command: sleep 100000, volumes: ["FOLDER/said:/said"]}
services:
  db: {<<: *one, container_name: legacy}
  hooks:
    <<: *one
    external_links: ["legacy:database"]
    depends_on: [db]
    post_start:
      - command: sh -c 'until nslookup -type=a database; do sleep 1; done; echo $$A $$PWD $$(id -u) >> /said'
        environment: {A: started}
        working_dir: /etc
        user: "7"
    pre_stop: [{command: sh -c 'echo stopping >> /said'}]
  no-command: {<<: *one, image: "echo:local", command: []}
  no-entrypoint: {<<: *one, image: "echo:local", entrypoint: "", command: sh -c 'echo alone >> /said'}
"""


@pytest.fixture(scope="module")
def hosts(testbed: Testbed) -> list[Host]:
    made = testbed.renew(2, TEST_IMAGES)
    for host in made:
        host.run(["mount", "-o", "remount,bind,noexec", "/run"])  # as Debian has it
        for public, ours in STAND_INS.items():
            host.run(["docker", "tag", ours, public])
    return made


@pytest.fixture(scope="module")
def swarm(hosts: list[Host]) -> Swarm:
    cluster = Swarm(hosts, managers=1)
    cluster.form()
    return cluster


def follow_readme(swarm: Swarm, folder: Path) -> None:
    """Run its commands; one with a comment is repeated until it prints that."""
    lines = [line for line in (folder / "README.md").read_text().splitlines() if line.startswith("    ")]
    assert " # " in lines[-1]
    for line in lines:
        run_line(swarm, folder, line)


def run_line(swarm: Swarm, folder: Path, line: str) -> None:
    command, _, printed = line.partition(" # ")
    argv = ["sh", "-c", f"cd {folder} && {command}"]
    if printed:
        swarm.wait(lambda: printed in swarm.hosts[0].run(argv).stdout, line.strip(), 60)
    else:
        swarm.hosts[0].run(argv, timeout_s=240)


@pytest.mark.soak
def test_the_examples_do_what_their_readmes_say(swarm: Swarm) -> None:
    folders = [CHECKOUT / "examples" / name for name in ("rnn", "blog", "voting", "secrets", "ingress", "cron")]
    with ThreadPoolExecutor(3) as pool:  # they mostly wait
        list(pool.map(lambda folder: follow_readme(swarm, folder), folders))
    assert "401" in swarm.hosts[1].run(["curl", "-sS", "--user", "ann:first", "http://127.0.0.1:8082/"]).stdout


def test_hooks_links_empty_commands_and_binds_of_files(swarm: Swarm, tmp_path: Path) -> None:
    said = tmp_path / "said"
    said.touch()
    said.chmod(0o666)
    entrypoint = 'ENTRYPOINT ["sh", "-c", "echo $# arguments >> /said", "sh"]'
    for host in swarm.hosts:
        base = host.run(["docker", "create", "busybox:local", "true"]).stdout.strip()
        host.run(["docker", "commit", "-c", entrypoint, "-c", 'CMD ["one"]', base, "echo:local"])
    (tmp_path / "compose.yaml").write_text(KEYS.replace("FOLDER", str(tmp_path)))
    swarm.cli("stack", "deploy", "-c", tmp_path / "compose.yaml", "keys")
    assert "started /etc 7" in said.read_text()
    swarm.wait(lambda: {"0 arguments", "alone"} <= set(said.read_text().splitlines()), "the lines of the commands", 60)
    swarm.cli("stack", "rm", "keys")
    assert sorted(said.read_text().splitlines()) == ["0 arguments", "alone", "started /etc 7", "stopping"]


@pytest.mark.parametrize(
    ("name", "keys", "reason"),
    [
        ("bind", "volumes: [{type: bind, source: FOLDER/absent, target: /x}]", "absent does not exist on node n"),
        ("hook", "post_start: [{command: sh -c 'exit 3'}]", "post_start: hook 1 failed: it exited with code 3"),
    ],
)
def test_a_task_that_cannot_start_says_why(swarm: Swarm, tmp_path: Path, name: str, keys: str, reason: str) -> None:
    text = f"services: {{one: {{image: 'busybox:local', command: sleep 1000, init: true, restart: 'no', {keys}}}}}"
    (tmp_path / "compose.yaml").write_text(text.replace("FOLDER", str(tmp_path)))
    done = swarm.cli("stack", "deploy", "-c", tmp_path / "compose.yaml", name, check=False)
    assert done.returncode == 1 and reason in done.stderr, done.stderr
    assert not (tmp_path / "absent").exists()
