"""Other people's compose files: how many are accepted, read as docker compose reads them, and expected to run as meant.

Counted    the files below --corpus that `docker compose config` accepts, with no variable set but HOME
Accepted   the file is converted, and a real manager accepts a dry run of it under the policy `privileged`
Equal      `swarm-cli config` has the same data as `docker compose config`; each difference is printed, with its reason.
           It follows compose 5: give that with --compose, since Debian's, version 2, prints more defaults
As meant   accepted, and none of the printed rules applies. No container is started: this is a judgement, not a trial
Assumed    what compose needs, too, is there: external objects, and the files of secrets and configs. A corpus has no
           other files of its projects either: most relative binds are judged as missing folders, and nothing is built
Routes     with --routes: only what router labels amount to, in all files; it needs neither a cluster nor compose
"""

from __future__ import annotations

import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.compose import ComposeError
from swarm_api.compose.canonical import canonical
from swarm_api.compose.convert import Conversion, convert
from swarm_api.compose.load import Project, load
from swarm_api.spec._known_databases import is_known_database
from swarm_api.spec.privileges import privileges
from swarm_api.specs_pb2 import PrivilegePolicy, ServiceSpec
from swarm_api.types_pb2 import Mount

from bench.arena import hosts_up, parser
from bench.corpus_routes import print_routes
from bench.figures import Figure, Limit, Report
from bench.raftswarm import Raftswarm
from testbed import clients
from testbed.layout import CHECKOUT
from testbed.swarm import Swarm

STACK = "corpus"
ENVIRON = {"HOME": str(Path.home())}
#: Differences that are meant, by the end of their path.
REASONS = {
    "volumes.x-project-folder": "ours alone: the path was relative, so its files are sent to the nodes",
    "bind.create_host_path": "compose 2 prints this default; compose 5 and we do not",
    "build.ssh": "compose prints `ID: PATH`, which it cannot read back",
    "services.extends": "compose leaves the key in a service that extends an empty one",
}
#: Any other warning counts against a file.
HARMLESS = {
    "is not set; an empty string": "compose does the same",
    "names the service in its networks": "the container's name resolves",
    "an overlay network, which spans": "the same containers reach each other",
    "folder that is missing or empty": "the data are kept, in a volume",
    "it is for local development": "`docker compose up` does not watch either",
    "(SELinux)": "it matters only on nodes that enforce SELinux",
}
ON_EVERY_NODE = re.compile(r"/(etc/(localtime|timezone|passwd|group)|lib/modules|usr/src|dev|sys|proc)(/|$)")
RULES = (
    "it is refused",
    "it gets a warning that is not listed as harmless",
    "it binds a path that not every node has, or Docker's socket, which shows only one node's containers",
    "replicas of a database share a named volume, which the managers refuse",
)


@dataclass
class Verdict:
    """What is wrong with one file."""

    refusal: str = ""
    differences: set[str] = field(default_factory=set)
    faults: set[str] = field(default_factory=set)
    needs_policy: bool = False


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__)
    arguments.add_argument("--corpus", type=Path, default=CHECKOUT / "examples", help="default: the examples")
    arguments.add_argument("--compose", type=Path, help="the program docker-compose (default: Debian's is fetched)")
    arguments.add_argument("--routes", action="store_true", help="count the files whose router labels make routes")
    options = arguments.parse_args(argv)
    paths = sorted(options.corpus.absolute().rglob("*.y*ml"))
    if options.routes:
        print_routes(paths, _services)
        return 0
    compose = options.compose or clients.compose(2)
    resolved = {path: _resolved(compose, path) for path in paths}
    if not any(resolved.values()):
        arguments.error(f"docker compose accepts no file below {options.corpus}")
    with hosts_up(options.testbed, 1) as arena:
        swarm = Swarm(arena.hosts)
        swarm.form()
        swarm.cli("cluster", "update", "--policy", "privileged")
        with Raftswarm(arena.hosts).client() as client:
            verdicts = {path: _judge(client, path, theirs) for path, theirs in resolved.items() if theirs}
    print(subprocess.run([compose, "version"], capture_output=True, text=True, check=True).stdout, end="")
    _explain(verdicts)
    _report(list(verdicts.values())).print()
    return 0


def _services(path: Path) -> Sequence[ServiceSpec]:
    project = load([str(path)], name=STACK, environ=ENVIRON)
    _provide(project)
    return convert(project, STACK).request.services


def _resolved(compose: Path, path: Path) -> Any:
    argv = [str(compose), "-p", STACK, "-f", str(path), "config"]
    done = subprocess.run(argv, env=ENVIRON, capture_output=True, check=False, timeout=60)
    return None if done.returncode else yaml.safe_load(done.stdout)


def _judge(client: Client, path: Path, theirs: Any) -> Verdict:
    verdict = Verdict(differences={"the file is not read"})
    try:
        project = load([str(path)], name=STACK, environ=ENVIRON)
        verdict.differences = set(_differences(canonical(project), theirs))
        _provide(project)
        conversion = convert(project, STACK, dry_run=True)
        if project.services:  # with no profile active, compose has nothing to start either
            client.stacks.deploy(conversion.request)
    except (ComposeError, ClientError) as error:
        verdict.refusal = _without_place(str(error).splitlines()[0])
        return verdict
    verdict.faults = set(_faults(conversion))
    baseline = PrivilegePolicy.PRIVILEGE_POLICY_BASELINE
    verdict.needs_policy = any(privileges(spec.task, baseline) for spec in conversion.request.services)
    return verdict


def _differences(ours: Any, theirs: Any, path: tuple[str, ...] = ()) -> Iterator[str]:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in {*ours, *theirs}:
            yield from _differences(ours.get(key, ...), theirs.get(key, ...), (*path, key))
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for one, other in zip(ours, theirs, strict=True):
            yield from _differences(one, other, path)
    elif ours != theirs:
        yield ".".join((path[0], *path[2:])[-2:])  # without the name of the service


def _provide(project: Project) -> None:
    for definition in (*project.section("networks").values(), *project.section("volumes").values()):
        definition.pop("external", None)
    for definition in (*project.section("secrets").values(), *project.section("configs").values()):
        is_absent = "file" in definition and not Path(project.folder, definition["file"]).exists()
        if is_absent or definition.get("external") or "environment" in definition:
            definition.update(file=None, external=None, environment=None, content="provided")


def _faults(conversion: Conversion) -> Iterator[str]:
    yield from (_without_place(text) for text in conversion.warnings if not any(part in text for part in HARMLESS))
    for spec in conversion.request.services:
        for mount in spec.task.container.mounts:
            is_provided = mount.bind_create_source or ON_EVERY_NODE.match(mount.source)
            if mount.type == Mount.TYPE_BIND and not is_provided:
                yield RULES[2]
            is_shared = mount.type == Mount.TYPE_VOLUME and mount.source and "{{" not in mount.source
            if is_shared and spec.replicated.replicas > 1 and is_known_database(spec):
                yield RULES[3]


def _without_place(sentence: str) -> str:
    return re.sub(r"^\S+: \w+\.[^. ]+\.?(networks\.[^.]+\.)?|\[\d+\]", "", sentence)


def _explain(verdicts: dict[Path, Verdict]) -> None:
    print("A file does not run as meant if", *RULES, sep="\n  ")
    print("Harmless warnings:", *(f"...{part}...: {why}" for part, why in HARMLESS.items()), sep="\n  ")
    files = defaultdict(list)
    for path, verdict in verdicts.items():
        lines = [f"differs: {key}: {REASONS.get(key, 'NO REASON')}" for key in verdict.differences]
        lines += [f"refused: {verdict.refusal}"] if verdict.refusal else [f"not as meant: {f}" for f in verdict.faults]
        for line in lines:
            files[line].append("/".join(path.parts[-2:]))
    for line, names in sorted(files.items()):
        print(f"{len(names):4}  {line}\n        {' '.join(names[:4])}{' ...' * (len(names) > 4)}")


def _report(verdicts: list[Verdict]) -> Report:
    meant = [one for one in verdicts if not one.refusal and not one.faults]
    report = Report("compose_corpus")
    for what, count, aim in (
        ("accepted", sum(not one.refusal for one in verdicts), 0),
        ("resolved form equal", sum(not one.differences for one in verdicts), 0),
        ("equal but for differences with a reason", sum(one.differences <= set(REASONS) for one in verdicts), 100),
        ("expected to run as meant", len(meant), 90),
        ("the same under the default policy", sum(not one.needs_policy for one in meant), 0),
    ):
        share, limits = 100 * count / len(verdicts), [Limit("median", least=aim)] if aim else []
        report.figures.append(Figure(f"{what}: {count} of {len(verdicts)}", "%", [share], limits=limits))
    return report


if __name__ == "__main__":
    sys.exit(main())
