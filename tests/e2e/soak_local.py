"""A cluster on a user's own computer: `scripts/soak local`.

The tests with `user` are one story: each leaves the computer as the next one needs it. That user has installed the
client, has no sudo, and reaches only Docker's socket and the loopback, as on Docker Desktop.
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from testbed import artifacts, local_cluster
from testbed.images import catalogue
from testbed.layout import CHECKOUT
from testbed.machine import new_ssh_key
from testbed.process import wait_until
from tests import manual
from tests.e2e.fresh_client.client import Client
from tests.e2e.installing import documented, load_example_base
from tests.e2e.test_tutorial import STEP

pytestmark = pytest.mark.timeout(1800)
INSTALL = documented("Install and run", "README.md").splitlines()[0]
UP, DOWN = "swarm-cli cluster local up", "swarm-cli cluster local down --yes"
NODES = ("raftswarm-n1", "raftswarm-n2", "raftswarm-n3")
CURL = "curl --fail --silent --show-error --max-time 10 --location"
# The testbed reaches no registry, so the client builds its package beforehand.
BUILD_PACKAGE = """from swarm_cli.main import cli
from swarm_cli.packaging import cache, installation
cache.provide(installation.Installation.find(), "amd64", cli)"""
ONLY_LOOPBACK = """table ip desktop {
    chain output { type filter hook output priority 0; meta skuid 65534 ip daddr != 127.0.0.0/8 reject; }
}"""
# The table in docs/start/local.md.
FOR_THE_TUTORIAL = {
    r"swarm-cli cluster up .*": UP,
    r"(curl .*)\bn[12]:": r"\g<1>127.0.0.1:",
    r"ssh .* poweroff .*": "docker kill raftswarm-n3",
    r"(?m)^ssh.*": "",
    r"'sftp://\S+(.*) \\\n.*": r"/backups\1",
}


@pytest.fixture(scope="module")
def user(testbed):
    host = local_cluster.computer(testbed)
    host.engine.configure(["--group=nogroup"])
    restart_docker(host)
    host.run(["nft", "-f", "-"], stdin=ONLY_LOOPBACK)
    catalogue.load([host], ["busybox:local"])
    new_ssh_key(testbed.layout.ssh_key)
    with tempfile.TemporaryDirectory(dir="/tmp") as home:  # only root may enter pytest's folders
        made = Client(Path(home), host)
        made.prepare(testbed, [])
        made.run(f"cd clone && {INSTALL}", online=True)
        shutil.rmtree(made.home / "clone")
        made.run(f"$(uv tool dir)/raftswarm/bin/python -c '{BUILD_PACKAGE}'", online=True)
        for program in ("docker", "curl"):
            (made.home / "bin" / program).symlink_to(
                Path(shutil.which(program, path=host.environment()["PATH"])).resolve()
            )
        yield made


@pytest.fixture(scope="module")
def before(user):
    """What the user has in Docker: a container that takes the port of routes, a volume and a network."""
    user.run("docker network create mine")
    flags = "--name mine --restart always --init --network mine -v mine:/data -p 127.0.0.1:443:80"
    user.run(f"docker run -d {flags} busybox:local httpd -f")
    return inventory(user.host)


def inventory(host):
    listings = ("ps -aq", "volume ls -q", "network ls -q --filter type=custom", "images -aq")
    return {listing: sorted(host.run(["docker", *listing.split()]).stdout.split()) for listing in listings}


def restart_docker(host):
    host.engine.stop()
    host.engine.start(())


def give_the_nodes(host, archive):
    """In place of a pull."""
    for node in NODES:
        host.run(["sh", "-c", f"docker exec -i {node} docker load <{archive}"], timeout_s=300)


def await_the_example(host, *urls):
    for url in urls:
        line = [*CURL.split(), "--insecure", url]
        wait_until(lambda line=line: '"visits"' in host.run(line, check=False).stdout, f"an answer at {url}", 180, 0.5)


def leader(user):
    listed = user.run("swarm-cli node ls").stdout
    return "raftswarm-" + re.search(r"\b(n\d)\b.*Leader", listed)[1]


def test_a_context_of_the_same_name_is_neither_used_nor_removed(user, before):
    foreign = json.dumps({"managers": ["127.0.0.1:1"], "ca.crt": "", "client.crt": "", "client.key": ""})
    for name in ("local-cluster", "production"):
        user.run(f"echo '{foreign}' | swarm-cli context import {name} -")
    assert "is not that of a local cluster" in user.run(UP, code=1).stderr
    user.run(DOWN)
    user.run("swarm-cli context rm local-cluster && swarm-cli context use production")
    assert inventory(user.host) == before


def interrupt_at(user, sign):
    """Press Ctrl-C once `sign` succeeds."""
    line = f"/usr/bin/timeout -s INT 900 {UP} & until {sign}; do kill -0 $! || exit; /bin/sleep 0.1; done 2>/dev/null"
    user.run(f"{line}; kill -INT $!; wait $!", code=130)


def test_an_interrupted_start_is_removed(user, before):
    interrupt_at(user, '[ "$(docker images -qa --filter label=raftswarm.local)" ]')
    user.run(DOWN)
    assert inventory(user.host) == before


def test_the_cluster_comes_up_after_interruptions(user, before):
    interrupt_at(user, '[ "$(docker volume ls -q --filter label=raftswarm.local)" ]')
    interrupt_at(user, '[ "$(docker ps -qa --filter label=raftswarm.local=node)" ]')
    interrupt_at(user, "docker exec raftswarm-n1 test -e /run/joining")
    interrupt_at(user, "docker exec raftswarm-n3 test -e /run/joining")
    done = user.run(f"SWARM_TOKEN=other {UP}")
    assert "privileged" in done.stderr
    assert "SWARM_TOKEN is set" in done.stderr
    assert "'swarm-cli context use production' goes back" in done.stdout
    assert user.run("swarm-cli node ls").stdout.count("Ready") == 3


def test_the_example_answers_where_up_says(user, tmp_path):
    load_example_base([], tmp_path)
    give_the_nodes(user.host, tmp_path / "base.tar")
    done = user.run("cd rnn && swarm-cli up && swarm-cli route ca >../routes.pem")
    assert "Port 443 of this computer is taken" in done.stderr
    route = re.search(r"https://\S+", done.stdout)[0]
    port = re.search(r"front: (\S+)->80", done.stderr)[1]
    assert user.run("cd rnn && swarm-cli port front 80").stdout.split() == [port]
    for url in (route, port, "http://rnn.localhost"):
        assert '"visits"' in user.run(f"{CURL} --cacert routes.pem {url}").stdout


def test_the_page_answers_where_web_says(user):
    link = user.run("swarm-cli web --no-open").stdout.strip()
    assert "<script" in user.run(f"{CURL} --insecure {link}").stdout


def test_all_ports_are_on_the_loopback_and_nothing_is_mounted(user):
    listed = user.host.engine.containers(label="raftswarm.local")
    assert {port["IP"] for one in listed for port in one["Ports"] if "IP" in port} == {"127.0.0.1"}
    assert {mount["Type"] for one in listed for mount in one["Mounts"]} == {"volume"}


def test_builds_resolve_what_this_computer_does(user):
    user.run("/bin/mkdir lookup && cd lookup && echo 'services: {one: {build: .}}' >compose.yaml")
    dockerfile = (
        r"FROM debian:bookworm-slim\nRUN busybox nslookup -type=a raftswarm-n2\n"  # only Docker knows that name
    )
    user.run(f"cd lookup && printf '{dockerfile}' >Dockerfile && swarm-cli build")


def test_ports_come_and_go_and_the_others_stay(user):
    def forwarders():
        return {one["Id"] for one in user.host.engine.containers(label="raftswarm.local=forwarder")}

    earlier = forwarders()
    flags = "--init -p 80 -p published=9000,target=80,mode=host -p 5353:53/udp"
    server = "sh -c 'echo here >/index.html; exec busybox httpd -f -h /'"
    assert "5353/udp" in user.run(f"swarm-cli service create --name more {flags} debian:bookworm-slim {server}").stderr
    addresses = user.run("swarm-cli service port more 80").stdout.split()
    assert len(addresses) == 2
    for address in addresses * 3:
        assert user.run(f"{CURL} {address}").stdout == "here\n"
    user.run("swarm-cli service rm more")
    assert forwarders() == earlier


def test_a_port_for_the_loopback_answers_on_this_computer_also_after_it_loses_that_address(user):
    server = "sh -c 'echo here >/index.html; exec busybox httpd -f -h /'"
    user.run(f"swarm-cli service create --name near --init -p 127.0.0.1:8000:80 debian:bookworm-slim {server}")
    assert user.run("swarm-cli service port near 80").stdout == "127.0.0.1:8000\n"
    for _ in NODES:
        assert user.run(f"{CURL} 127.0.0.1:8000").stdout == "here\n"
    user.run("swarm-cli service update --publish-rm 80 --publish-add 8000:80 near")
    assert user.run(f"{CURL} 127.0.0.1:8000").stdout == "here\n"
    user.run("swarm-cli service rm near")


def test_the_example_outlasts_a_killed_leader_and_a_restart_of_docker(user):
    urls = ("127.0.0.1:8080", "http://rnn.localhost")
    killed = leader(user)
    user.run(f"docker kill {killed}")
    wait_until(lambda: "Down" in user.run("swarm-cli node ls; true").stdout, "the loss of the node", 60, 1)
    await_the_example(user.host, *urls)
    assert leader(user) != killed
    assert user.run(f"docker inspect -f '{{{{.State.Status}}}}' {killed}").stdout == "exited\n"
    user.run(f"docker start {killed}")
    restart_docker(user.host)
    await_the_example(user.host, *urls)
    wait_until(lambda: user.run("swarm-cli node ls; true").stdout.count("Ready") == 3, "all nodes", 120, 1)


def test_nodes_that_were_pruned_come_back_with_their_data(user):
    user.run("docker rm -f $(docker ps -aq --filter label=raftswarm.local) && docker network rm raftswarm-local")
    user.run(UP)
    await_the_example(user.host, "127.0.0.1:8080")


def test_stopped_nodes_come_back_after_their_network_was_removed_and_its_subnet_given_away(user):
    user.run("docker stop -t 0 $(docker ps -q --filter label=raftswarm.local) && docker network rm raftswarm-local")
    user.run("docker network create usurper")
    assert "'docker network rm usurper'" in user.run(UP, code=1).stderr
    user.run(f"docker network rm usurper && {UP}")
    await_the_example(user.host, "127.0.0.1:8080")


def test_status_opens_ports_that_were_stopped_also_with_a_token(user):
    user.run("docker stop -t 0 $(docker ps -q --filter label=raftswarm.local=forwarder)")
    user.run("SWARM_TOKEN=$(swarm-cli token create) swarm-cli status; true")
    await_the_example(user.host, "127.0.0.1:8080")


def test_the_tutorial(user):
    user.run("cd rnn && swarm-cli down")
    user.run("docker tag busybox:local busybox && docker save -o busybox.tar busybox:latest && docker rmi busybox")
    give_the_nodes(user.host, user.home / "busybox.tar")
    user.run("docker update --restart no mine && docker stop mine && swarm-cli route config --https-port 443")
    for lines, output in STEP.findall(manual.read("start/tutorial.md")):
        for pattern, local in FOR_THE_TUTORIAL.items():
            lines = re.sub(pattern, local, lines)
        script = f"PATH=$PATH:/usr/bin; [ ! -d shop ] || cd shop\n{lines}"
        if output:
            wait_until(lambda s=script, o=output: user.run(f"{s}true").stdout == o, f"the output of {lines}", 60, 1)
        else:
            said = user.run(f"set -e; {script}").stderr
            assert "x-routes" not in lines or "for shop.test, put 127.0.0.1" in said


def test_removal_leaves_nothing_and_touches_nothing_else(user, before):
    assert "The current context is production again" in user.run(DOWN).stdout
    assert inventory(user.host) == before
    assert user.run("swarm-cli context ls -q").stdout.split() == ["production"]


@pytest.mark.timeout(7000)
def test_from_a_package(testbed, tmp_path):
    """What `test_on_cgroup_v2` runs. It needs no registry."""
    host = local_cluster.computer(testbed)
    host.run([*UP.split(), "--package", artifacts.deb()], timeout_s=900)
    catalogue.load([host], ["busybox:local"])
    host.run(["docker", "save", "-o", tmp_path / "busybox.tar", "busybox:local"])
    give_the_nodes(host, tmp_path / "busybox.tar")
    flags = "--name web --replicas 3 --limit-memory 32m -p 8080:80 --timeout 600 busybox:local"
    server = "echo '\"visits\"' >/index.html; exec httpd -f -h /"
    host.run(["swarm-cli", "service", "create", *flags.split(), "sh", "-c", server], timeout_s=600)
    await_the_example(host, "127.0.0.1:8080")
    host.run(["docker", "kill", NODES[0]])
    await_the_example(host, "127.0.0.1:8080")
    host.run(DOWN.split())
    assert host.engine.containers(everything=True) == []


# No kernel has this type of chain for bridges, so the real one refuses their tables, as WSL's does.
NFT_OF_WSL = """#!/bin/sh
case "$*" in
*"-f -"*) sed '/table bridge/,/^}/s/type filter/type route/' | /usr/sbin/nft "$@" ;;
*) exec /usr/sbin/nft "$@" ;;
esac
"""
TWO_SERVICES = """services:
  front:
    image: busybox:local
    init: true
    command: [sh, -c, "until wget -O /index.html back; do sleep 1; done; exec httpd -f -h /"]
    ports: ["8080:80"]
  back:
    image: busybox:local
    init: true
    command: [sh, -c, "echo '\\"visits\\"' >/index.html; exec httpd -f -h /"]
    cap_add: [NET_RAW]
"""
NET_RAW = 1 << 13


@pytest.mark.parametrize("has_bridge_rules", [False, True], ids=["wsl", "linux"])
def test_tasks_run_and_cannot_pose_as_others(testbed, tmp_path, has_bridge_rules):
    host = local_cluster.computer(testbed)
    if not has_bridge_rules:
        (tmp_path / "nft").write_text(NFT_OF_WSL)
        (tmp_path / "nft").chmod(0o755)
        (tmp_path / "Dockerfile").write_text("FROM debian:trixie-slim\nCOPY nft /usr/local/sbin/\n")
        host.run(["docker", "build", "-t", "debian:trixie-slim", tmp_path], timeout_s=300)
    said = host.run([*UP.split(), "--package", artifacts.deb()], timeout_s=900).stderr
    assert ("no nftables for bridges" not in said) == has_bridge_rules
    catalogue.load([host], ["busybox:local"])
    host.run(["docker", "save", "-o", tmp_path / "busybox.tar", "busybox:local"])
    give_the_nodes(host, tmp_path / "busybox.tar")
    (tmp_path / "compose.yaml").write_text(TWO_SERVICES)
    compose = ["swarm-cli", "compose", "-p", "two", "-f", tmp_path / "compose.yaml"]
    host.run([*compose, "up", "-d"], timeout_s=600)
    for _ in NODES:
        await_the_example(host, "127.0.0.1:8080")

    def has_raw_sockets(service):
        status = host.run([*compose, "exec", "-T", service, "cat", "/proc/1/status"], timeout_s=120).stdout
        return bool(int(re.search(r"CapBnd:\s*(\w+)", status)[1], 16) & NET_RAW)

    assert (has_raw_sockets("front"), has_raw_sockets("back")) == (has_bridge_rules, True)
    tables = "".join(host.run(["docker", "exec", node, "nft", "list", "tables"]).stdout for node in NODES)
    assert ("sw_ports" in tables) == has_bridge_rules
    for command in ("status", "doctor"):
        print(host.run(["swarm-cli", command], check=False, timeout_s=120).stdout)
    host.run(DOWN.split(), timeout_s=300)
    assert host.engine.containers(everything=True) == []


@pytest.mark.timeout(7200)
def test_on_cgroup_v2():
    local_cluster.base_image()  # the virtual machine can download nothing
    artifacts.deb()
    test = [sys.executable, "-m", "pytest", "-sv", f"{__file__}::test_from_a_package"]
    assert subprocess.run(["scripts/kernel", "trixie", *test], cwd=CHECKOUT, check=False).returncode == 0
