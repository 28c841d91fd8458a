"""What happens to the applications. Each day ends with all machines on and all projects deployed."""

import random
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from testbed.errors import NotReached
from testbed.host import Host
from tests.e2e.applications.mounted_files import faults, list_files
from tests.e2e.applications.outside import Refused
from tests.e2e.applications.play import DEADLINE_S, NOT_WORKING, Copy, Play, at_once
from tests.e2e.applications.sides import Cluster, Project, Side

_PROBE_PERIOD_S = 0.1
_PROBE_TIMEOUT_S = 1

Day = Callable[[Play], None]


def first_up(play: Play) -> None:
    play.release()
    play.each(lambda copy: copy.project.up())
    play.each(lambda copy: play.insist(copy, copy.application.prepare))


def second_up(play: Play) -> None:
    """Deploy the unchanged files over applications that are in use."""

    def deploy(copy: Copy) -> None:
        project = copy.project
        before = _container_ids(project)
        lines = project.up().stderr.splitlines()
        for warning in (line for line in lines if line.startswith("Warning:") or "level=warning" in line):
            play.figures.warnings[project.side.name] += 1
            if project.side is play.cluster:
                play.note(f"{copy.application.name}: {warning}")
        if _container_ids(project) != before:
            raise Refused("an unchanged file replaced containers")

    play.each(deploy)


def restart(play: Play) -> None:
    play.each(lambda copy: copy.project.command("restart"))


def stop_and_start(play: Play) -> None:
    play.each(lambda copy: copy.project.command("stop"))
    play.each(lambda copy: copy.project.command("start"))


def new_image(play: Play) -> None:
    """Pull new images. The timed services take theirs one application after the other, and then all the rest."""
    release = play.release()
    play.each(lambda copy: copy.project.command("pull"))
    for pair in play.pairs():
        play.each(lambda copy: _time_update(play, copy, release), pair)
    play.each(lambda copy: copy.project.up())


def down_and_up(play: Play) -> None:
    """The tags have moved in the meantime, but no one has asked for new images."""
    play.release()
    play.each(lambda copy: copy.project.command("down"))
    play.each(lambda copy: copy.project.up())


def fresh_clone(play: Play) -> None:
    """A commit adds a file, and another user deploys it from a fresh clone, which lacks the ignored files.

    The oracle deploys that commit from its one checkout, because its data lie there.
    """
    name = f"notes-{play.chance.randrange(10**6)}.md"

    def deploy(copy: Copy) -> None:
        project, mount = copy.project, copy.application.mount
        if mount is None:
            _colleagues_checkout(project).up()
            return
        before = list_files(project, mount)
        file = project.folder / mount.source / name
        project.user.write(file, "Ask Ann for the passwords.\n")
        project.user.commit(project.folder, file)
        _colleagues_checkout(project).up()
        after = play.insist(copy, lambda deployed: list_files(deployed, mount))
        if found := list(faults(before, after, f"{mount.target}/{name}")):
            raise Refused("; ".join(found))

    play.each(deploy)


def power_cut(play: Play) -> None:
    def cut(side: Side) -> None:
        with play.noting(side.name):
            side.cut_power()

    at_once(cut, play.sides)


def drain(play: Play) -> None:
    """Move all data off a node. Nothing happens to the oracle."""
    if play.cluster is None:
        return
    node = _node_with_data(play, play.cluster)
    with play.noting(f"the drain of {node.name}"):
        try:
            play.cluster.command("node", "drain", "--move-volumes", "--wait", node.name)
            play.each(lambda copy: play.insist(copy, copy.application.read))
            if left := node.engine.containers():
                raise Refused(f"it still runs {[listed['Names'] for listed in left]}")
        finally:
            play.cluster.command("node", "activate", node.name)


def lost_node(play: Play) -> None:
    """Back up, destroy a node, restore it, and have a blank machine join.

    The oracle has a power cut, because a backup of files cannot have what a program keeps only in its memory.
    """

    def strike(side: Side) -> None:
        with play.noting(side.name):
            if isinstance(side, Cluster):
                _lose_and_restore(play, side)
            else:
                side.cut_power()

    at_once(strike, play.sides)


DAYS = {
    day.__name__: day
    for day in (restart, stop_and_start, new_image, down_and_up, fresh_clone, power_cut, drain, lost_node)
}


def days_of(seed: int, names: Sequence[str] = ()) -> list[Day]:
    """Return the two first days, and then the named ones, or else all in the seed's order."""
    shuffled = random.Random(seed).sample(list(DAYS), len(DAYS))
    return [first_up, second_up, *(DAYS[name] for name in names or shuffled)]


def _colleagues_checkout(project: Project) -> Project:
    side = project.side
    if isinstance(side, Cluster):
        return Project(side, side.colleague, side.colleague.clone(project.folder))
    return project


def _container_ids(project: Project) -> set[str]:
    return {listed["Id"] for _, listed in project.containers().values()}


def _node_with_data(play: Play, cluster: Cluster) -> Host:
    def has_data(host: Host) -> bool:
        return any(mount["Type"] == "volume" for listed in host.engine.containers() for mount in listed["Mounts"])

    return play.chance.choice(list(filter(has_data, cluster.hosts)) or cluster.hosts)


def _lose_and_restore(play: Play, cluster: Cluster) -> None:
    node = _node_with_data(play, cluster)
    with play.noting("the backup"):
        cluster.command("backups", "run")
    node.destroy()
    cluster.swarm.wait_ready(len(cluster.hosts) - 1, DEADLINE_S)
    with play.noting(f"the restore of {node.name}"):
        cluster.command("backups", "restore", "--yes", "--from-node", node.name)
    cluster.command("node", "demote", node.name)
    cluster.command("node", "rm", node.name)
    cluster.replace(node)


def _time_update(play: Play, copy: Copy, release: int) -> None:
    """Note the longest time between two answers to a user, from before the update until the new release answers."""
    project, service = copy.project, copy.application.timed_service
    answered_at = time.monotonic()
    deadline = answered_at + DEADLINE_S
    gap_s = 0.0
    with ThreadPoolExecutor(1) as pool:
        update = pool.submit(project.command, "up", "-d", "--no-deps", service)
        while True:
            is_new = update.done() and update.result() and project.releases().get(service) == release
            if _answers(copy):
                gap_s = max(gap_s, time.monotonic() - answered_at)
                answered_at = time.monotonic()
                if is_new:
                    break
            if time.monotonic() > deadline:
                raise NotReached(f"the new release of {service} does not answer")
            time.sleep(_PROBE_PERIOD_S)
    subject = f"{copy.application.name} {service}"
    play.figures.note_gap(subject, project.side.name, gap_s)
    print(f"seed {play.seed}, gap of {subject} on {project.side.name}: {gap_s:.1f} s", flush=True)


def _answers(copy: Copy) -> bool:
    try:
        copy.project.http(*copy.application.probe, timeout_s=_PROBE_TIMEOUT_S)
    except NOT_WORKING:
        return False
    return True
