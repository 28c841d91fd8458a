"""The main job, shown: `scripts/demo`.

Four hosts on this machine, three of them managers; nginx in front of Node.js workers that count visits in Redis:
eight containers in one overlay network, published on every host. `--check` asserts every step, kills the leading
manager in the middle, asserts again, and removes all.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from itertools import pairwise
from pathlib import Path
from textwrap import indent

from testbed import cgroup, requirements
from testbed.cluster import Testbed
from testbed.engine import EngineError
from testbed.errors import TestbedError
from testbed.host import Host
from testbed.images.catalogue import EXAMPLE_IMAGES, build
from testbed.layout import CHECKOUT, default_name
from testbed.process import wait_until
from testbed.simulated import SimulatedCluster, simulated_cluster
from testbed.site import Session, Site
from testbed.swarm import Swarm
from testbed.visitor import Visitor

DESCRIPTION = """\
Runs the main job on this machine: four hosts, three of them managers, and the compose file examples/rnn on them.

  scripts/demo           bring it up (or find it running), show that it works, leave it running
  scripts/demo link      print another login link to its web page
  scripts/demo down      remove every trace of it
  scripts/demo --check   do all of it on hosts of its own, assert every step, kill the leading manager in between,
                         clean up; exit code 0, or 1 and what failed
  scripts/demo --simulated
                         without root or Docker: real managers whose nodes run no containers. It deploys the example
                         and kills the leader; on a terminal, the cluster then stays until you press Enter
"""
DEFAULT_NAME = "demo"
HOSTS = 4
STACK = "rnn"
COMPOSE = CHECKOUT / "examples" / "rnn" / "docker-compose.yml"
REPLICAS = {"front": 2, "worker": 5, "redis": 1}
PORT = 8080
ROUTE = "https://rnn.localhost/"
_SUDO = "sudo " if "SUDO_USER" in os.environ else ""  # before the commands that we suggest
# Runs on a host: asks every address once and prints what came back, a JSON document a line.
_ASK = """
import json, sys, urllib.request
for address in sys.argv[1:]:
    try:
        with urllib.request.urlopen(f"http://{address}/", timeout=10) as answer:
            reply = json.load(answer) | {"front": answer.headers.get("X-Front")}
    except (OSError, ValueError) as error:
        reply = {"error": f"{error} {getattr(error, 'read', bytes)().decode().strip()}"}
    print(json.dumps({"address": address, **reply}), flush=True)
"""


class DemoFailed(TestbedError):
    """The demo did not do what it promises."""


@dataclass(frozen=True)
class Answer:
    """One visit: who asked whom, who answered, and the count."""

    asker: str
    address: str
    visits: int
    front: str
    worker: str
    node: str  # as the worker knows it: from a template in the compose file


def main(argv: list[str] | None = None) -> int:
    """Run the demo; returns the exit code. What failed is one sentence on stderr."""
    parser = _parser()
    options = parser.parse_args(argv)
    if options.simulated and (options.action != "up" or options.engine):
        parser.error("--simulated has no hosts and no engine, and ends with this command: give it alone")
    requirements.add_sbin_to_path()
    try:
        if options.simulated:
            _simulate(stays=sys.stdin.isatty() and not options.check)
        elif options.action == "down":
            _down(Testbed(options.name))
        elif options.action == "link":
            print(_login_link(Testbed(options.name)))
        elif options.check:
            _check(Testbed(f"{options.name}-check"), options.engine)
        else:
            _show(Testbed(options.name), options.engine)
    except (TestbedError, OSError) as error:
        print(f"demo: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        if not options.simulated:
            print(
                "\ndemo: interrupted; run it again to continue, or `scripts/demo down` to remove all", file=sys.stderr
            )
        return 130
    return 0


# -- the ways to run it


def _show(testbed: Testbed, engine: str | None) -> None:
    _install()
    swarm = _bring_up(testbed, engine)
    _ask_everywhere(testbed, swarm)
    _ask_by_route(testbed, swarm)
    _print_what_next(testbed, swarm)
    _print_link(testbed)


def _check(testbed: Testbed, engine: str | None) -> None:
    """All of it, asserted. The hosts are removed in the end, whatever happened."""
    _install()
    try:
        swarm = _bring_up(testbed, engine)
        before = _ask_everywhere(testbed, swarm)
        _ask_by_route(testbed, swarm)
        session = _open_the_page(testbed)
        _kill_the_leader(swarm)
        wait_until(lambda: session.user() == "admin", "the return of the page's session", timeout_s=60, period_s=0.5)
        after = _ask_everywhere(testbed, swarm)
        _expect(after[0].visits > before[-1].visits, "the count continued after the leader's death")
        _scale(swarm, REPLICAS["worker"] + 2)
        _ask_everywhere(testbed, swarm)
        _ask_by_route(testbed, swarm)
        _remove_the_stack(swarm)
    except (TestbedError, OSError):
        print(Swarm(testbed.hosts).describe(), file=sys.stderr)
        raise
    finally:
        _down(testbed)
    _expect_no_trace(testbed)
    _expect(not session.user(), "the web page is gone")
    print("demo: all checks passed")


def _simulate(*, stays: bool) -> None:
    """Deploy on simulated nodes, kill the leader's node, and assert that the others take over."""
    _set_up("simulated")
    program = Path(os.environ.get("RAFTSWARM_VENV") or CHECKOUT / ".venv", "bin", "swarm-cli")
    wanted = sum(REPLICAS.values())
    with ExitStack() as stack:
        with _step("starting three real managers and four simulated nodes, on which no container runs"):
            cluster = stack.enter_context(simulated_cluster(program))
        with _step(f"deploying {COMPOSE.relative_to(CHECKOUT)}"):
            cluster.cli("stack", "deploy", "-c", COMPOSE, STACK)
        _expect(running_tasks(cluster) == wanted, f"{wanted} tasks are reported as running")
        print(indent(cluster.cli("stack", "ps", STACK).stdout, "    "), end="")
        with _step("killing the leading manager with kill -9, and scaling the workers by the new leader"):
            killed = cluster.order("kill-manager leader")
            cluster.cli("service", "scale", f"{STACK}_worker={REPLICAS['worker'] + 2}")
        _expect(running_tasks(cluster) == wanted + 2, f"{wanted + 2} tasks are reported as running")
        print(indent(cluster.cli("node", "ls").stdout, "    "), end="")
        cluster.order(f"start {killed}")
        print(f"demo: the simulated cluster has survived the loss of its leader, {killed}")
        if stays:
            print(f"\nIn another terminal:\n\nexport SWARM_TOKEN={cluster.token}\n{program} status\n")
            print(f"This link opens its web page, once:\n\n{cluster.link}\n\nPress Enter to remove the cluster.")
            sys.stdin.readline()


def running_tasks(cluster: SimulatedCluster) -> int:
    """Count the example's tasks that are reported as running."""
    tasks = json.loads(cluster.cli("stack", "ps", STACK, "--format", "json").stdout)["tasks"]
    return sum(task["status"]["state"] == "running" for task in tasks)


def _down(testbed: Testbed) -> None:
    requirements.check()
    with _step(f"removing the hosts of {testbed.layout.name}"):
        testbed.down()


# -- the steps


def _bring_up(testbed: Testbed, engine: str | None) -> Swarm:
    with _step("making the images, from Debian's packages"):
        build(EXAMPLE_IMAGES)
    with _step(f"bringing up {HOSTS} hosts with engines of their own"):
        hosts = testbed.up(HOSTS, images=EXAMPLE_IMAGES, engine=engine)
    swarm = Swarm(hosts)
    with _step("forming the cluster: n1, n2, n3 are managers and workers, n4 is a worker"):
        swarm.form()
    with _step(f"deploying {COMPOSE.relative_to(CHECKOUT)}"):
        swarm.cli("stack", "deploy", "-c", COMPOSE, STACK, timeout_s=180)
    with _step(f"waiting for {sum(REPLICAS.values())} containers"):
        _wait_for_replicas(swarm, sum(REPLICAS.values()))
    _print_containers(swarm)
    return swarm


def _install() -> None:
    _set_up("demo")
    requirements.check()


def _set_up(purpose: str) -> None:
    done = subprocess.run([CHECKOUT / "scripts" / "setup", purpose], check=False)
    if done.returncode != 0:
        sys.exit(1)  # the set-up has said why


def _wait_for_replicas(swarm: Swarm, count: int) -> None:
    """All tasks run, none more than wanted; and each host's engine agrees."""
    swarm.wait_running(STACK, count, timeout_s=120)
    wait_until(
        lambda: sum(len(_containers(host)) for host in swarm.hosts) == count,
        f"{count} containers in the hosts' engines",
        timeout_s=30,
    )


def _ask_everywhere(testbed: Testbed, swarm: Swarm) -> list[Answer]:
    """Ask from every host through every host; show who answered; the count goes up with every answer."""
    with _step("asking from every host through every host"):
        _wait_for_first_answer(swarm.hosts)
        answers = [answer for host in swarm.hosts for answer in _ask(host, swarm.hosts)]
    places = _places(swarm.hosts)
    _print_answers(answers, places)
    counts = [answer.visits for answer in answers]
    rises = all(earlier < later for earlier, later in pairwise(counts))
    _expect(rises, f"the count goes up with every visit: {counts}")
    workers = {answer.worker for answer in answers}
    _expect(len(workers) > 1, f"several workers answer ({len(workers)} did)")
    misplaced = [answer for answer in answers if answer.node != places.get(answer.worker)]
    _expect(not misplaced, f"every worker names the node it is on: {misplaced}")
    return answers


def _ask_by_route(testbed: Testbed, swarm: Swarm) -> None:
    """Ask through every host's proxy, and trust only the cluster's root."""
    with _step(f"asking for {ROUTE} through every host"):
        _root_file(testbed).write_text(swarm.cli("route", "ca").stdout)
        visitor = Visitor(swarm.hosts[-1], _root_file(testbed))
        for host in swarm.hosts:
            answer = visitor.wait_for(ROUTE, host)
            _expect('"visits"' in answer.text, f"the route leads to the workers: {answer.text}")
            print(f"    {host.name}  visit {answer.json()['visits']}, with a certificate from {answer.issuer}")


def _root_file(testbed: Testbed) -> Path:
    return testbed.layout.folder / "ca.pem"


def _wait_for_first_answer(hosts: Sequence[Host]) -> None:
    """Nothing is wrong with a first answer that is late: a published port follows its first healthy task."""

    def answered() -> bool:
        return all("visits" in reply for host in hosts for reply in _replies(host, hosts))

    wait_until(answered, "an answer through every host", timeout_s=30, period_s=0.2)


def _login_link(testbed: Testbed) -> str:
    requirements.check_machine()
    if not testbed.hosts:
        raise DemoFailed("the demo is not running: start it with scripts/demo")
    site = Site(testbed, Swarm(testbed.hosts))
    return site.link_to(site.failover_origin())


def _open_the_page(testbed: Testbed) -> Session:
    with _step("opening the web page with a login link"):
        session = Session(_login_link(testbed))
        scripts = re.findall(r'src="(/assets/[^"]+)"', session.fetch("/"))
        _expect(bool(scripts) and all(map(session.fetch, scripts)), "the page comes with its scripts")
        _expect(session.user() == "admin", "the link logs in as admin")
    return session


def _kill_the_leader(swarm: Swarm) -> None:
    leader = swarm.leader()
    with _step(f"killing the leading manager (kill -9 of swarm-manager on {leader.name})"):
        leader.kill("swarm-manager")
    with _step("waiting for the managers to have a leader and all nodes ready again"):
        swarm.wait(lambda: bool(swarm.leader()), "a new leader", timeout_s=30)
        swarm.wait_ready()
        _wait_for_replicas(swarm, sum(REPLICAS.values()))
    print(f"    {swarm.leader().name} leads now")


def _scale(swarm: Swarm, replicas: int) -> None:
    with _step(f"scaling the workers to {replicas}, by the new leader"):
        swarm.cli("service", "scale", f"{STACK}_worker={replicas}")
        _wait_for_replicas(swarm, sum(REPLICAS.values()) - REPLICAS["worker"] + replicas)


def _remove_the_stack(swarm: Swarm) -> None:
    with _step("removing the stack"):
        swarm.cli("stack", "rm", STACK)
        wait_until(lambda: not any(_containers(host) for host in swarm.hosts), "the end of its containers", 60)


def _expect_no_trace(testbed: Testbed) -> None:
    name = testbed.layout.name
    _expect(not testbed.layout.folder.exists(), f"{testbed.layout.folder} is gone")
    _expect(not testbed.switch.exists(), f"the network namespace {testbed.switch.namespace} is gone")
    _expect(name not in cgroup.testbeds(), f"the control groups of {name} are gone")
    _expect(f"/{name}/" not in Path("/proc/self/mountinfo").read_text(), f"the mounts of {name} are gone")


def _expect(holds: bool, what: str) -> None:
    if not holds:
        raise DemoFailed(f"this should be so and is not: {what}")


# -- asking and showing


def _ask(asker: Host, hosts: Sequence[Host]) -> list[Answer]:
    """Ask through every host, from one of them."""
    answers = []
    for reply in _replies(asker, hosts):
        if "visits" not in reply:
            raise DemoFailed(f"{asker.name} asked {reply['address']} and got no count: {reply.get('error')}")
        who = (asker.name, str(reply["address"]))
        answers.append(
            Answer(*who, int(str(reply["visits"])), *(str(reply.get(key)) for key in ("front", "worker", "node")))
        )
    return answers


def _replies(asker: Host, hosts: Sequence[Host]) -> list[dict[str, object]]:
    addresses = [f"{host.address}:{PORT}" for host in hosts]
    said = asker.run(["python3", "-c", _ASK, *addresses]).stdout
    return [json.loads(line) for line in said.splitlines()]


def _places(hosts: Sequence[Host]) -> dict[str, str]:
    """Each container's hostname, and the host it is on."""
    return {str(config["Hostname"]): host.name for host in hosts for config in _containers(host)}


def _containers(host: Host) -> list[dict[str, object]]:
    """The settings of the containers of our stack that a host's engine runs."""
    found = (_settings(host, str(container["Id"])) for container in host.engine.containers())
    return [settings for settings in found if str(settings.get("Image")).startswith(f"{STACK}-")]


def _settings(host: Host, container_id: str) -> dict[str, object]:
    """A container's; empty when it was removed since it was listed."""
    try:
        config: dict[str, object] = host.engine.request("GET", f"/containers/{container_id}/json")["Config"]
    except EngineError as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise
        return {}
    return config


def _print_containers(swarm: Swarm) -> None:
    for host in swarm.hosts:
        images = sorted(str(config["Image"]).partition(":")[0] for config in _containers(host))
        print(f"    {host.name}  {'  '.join(images)}")


def _print_answers(answers: Sequence[Answer], places: dict[str, str]) -> None:
    line = "    {:<5} {:<20} {:<19} {:<19} {:>6}"
    print(line.format("FROM", "ASKED", "NGINX", "WORKER", "VISITS"))
    for answer in answers:
        front, worker = f"{answer.front[:12]} {places.get(answer.front, '?')}", f"{answer.worker[:12]} {answer.node}"
        print(line.format(answer.asker, answer.address, front, worker, answer.visits))


def _print_what_next(testbed: Testbed, swarm: Swarm) -> None:
    name = testbed.layout.name
    on = f"{_SUDO}scripts/testbed --name {name}"
    down = _command(testbed, "down")
    print(f"""
It is running. Try:

    {on} exec n1 swarm-cli node ls
    {on} exec n1 swarm-cli stack ps {STACK}
    {on} exec n4 curl -s http://{swarm.hosts[0].address}:{PORT}/
    {on} exec n4 curl -s --cacert {_root_file(testbed)} {ROUTE}
    {on} exec n1 swarm-cli route ls
    {on} exec n2 swarm-cli service scale {STACK}_worker=9
    {on} kill {swarm.leader().name} swarm-manager     # the leading manager; then ask again
    {on} poweroff n4              # its containers move; `poweron n4` brings it back
    {on} --help                   # more faults

    {down:<30} # removes all of it
""")


def _print_link(testbed: Testbed) -> None:
    print(f"""\
Watch it in a browser on this machine:

    {_login_link(testbed)}

The browser warns about the certificate, because the cluster's own CA signed it. The link works once, within ten
minutes; `{_command(testbed, "link")}` prints another.""")


def _command(testbed: Testbed, action: str) -> str:
    name = testbed.layout.name
    command = f"{_SUDO}scripts/demo {action}"
    return command if name == default_name(DEFAULT_NAME) else f"{command} --name {name}"


@contextmanager
def _step(what: str) -> Iterator[None]:
    print(f"==> {what} ...", flush=True)
    start = time.monotonic()
    yield
    print(f"    {time.monotonic() - start:.1f} s", flush=True)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="scripts/demo", description=DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("action", nargs="?", choices=["up", "link", "down"], default="up", help="default: up")
    parser.add_argument("--check", action="store_true", help="assert every step, with a fault in between, and clean up")
    parser.add_argument("--simulated", action="store_true", help="real managers, and nodes that run no containers")
    parser.add_argument(
        "--name",
        default=default_name(DEFAULT_NAME),
        help=f"name of the testbed (default: $TESTBED_NAME or {DEFAULT_NAME})",
    )
    parser.add_argument("--engine", metavar="VERSION", help="Docker 26 or 28 instead of the installed one")
    return parser
