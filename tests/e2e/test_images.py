"""Images without a registry: built on one machine, and on every node a moment later."""

from pathlib import Path

from testbed.swarm import Swarm

FILE = """\
services:
  web:
    build: {dockerfile_inline: "FROM busybox:local\\nCOPY greeting /greeting"}
    command: sh -c 'cat /greeting; sleep 3600'
    init: true
    stop_grace_period: 1s
    deploy: {mode: global, rollback_config: {parallelism: 0, monitor: 1s}}
"""


def test_up_builds_the_image_and_puts_it_on_all_nodes(swarm: Swarm, tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text(FILE)
    up = ("up", "-f", str(tmp_path / "compose.yaml"), "-p", "built")
    for greeting in ("hello", "again"):
        (tmp_path / "greeting").write_text(f"{greeting}\n")
        done = swarm.cli(*up, "--build")
        assert "5 of 5" in done.stderr, done.stderr
        said = swarm.cli("service", "logs", "--raw", "--tail", "1", "built_web").stdout.split()
        assert said.count(greeting) == 5, said
    swarm.cli("stack", "rollback", "built")
    assert swarm.cli("exec", "built_web", "cat", "/greeting").stdout == "hello\n", (
        "though the tag is of the later build"
    )
    assert swarm.cli("image", "push", "built-web").stderr.count("has it") == 5
    missing = swarm.cli("image", "push", "nowhere:1", check=False)
    assert (missing.returncode, "This machine has no image nowhere:1" in missing.stderr) == (1, True)
    done = swarm.cli("down", *up[1:], "--rmi", "local")
    assert "Removed   image   built-web" in done.stdout, done.stderr
    for host in swarm.hosts:
        names = host.run(["docker", "image", "ls", "--format", "{{.Repository}}"]).stdout.split()
        assert "built-web" not in names and "busybox" in names
