"""A world whose images migrate, fail or serve, and the judge of which release may start and stop."""

from dataclasses import replace
from functools import partial

from swarm_api.states import is_wanted
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, TASK_STATE_FAILED, TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN
from swarm_manager.core.state.times import SECOND_NS, ns
from swarm_worker.core import effects, events

from tests.data_safety.host import Host
from tests.data_safety.oracle import require
from tests.data_safety.world import World

_OBSERVED_NS = 45 * SECOND_NS  # a crash loop never comes to rest


def role_of(task):
    """Return the image's last name: `web` is a server, and so is `api/web`."""
    return task.spec.container.image.partition(":")[0].rpartition("/")[2]


def release_of(task):
    """Return the image's tag, such as `3-good`, `4-crashes` or `5-unmigrated`."""
    return task.spec.container.image.partition(":")[2]


class ReleaseHost(Host):
    is_slow = False  # its migrations do not end

    def __init__(self, name, on_start, migrated):
        self._migrated = migrated
        super().__init__(name, on_start)

    def moves(self):
        yield from super().moves()
        for process in self.running():
            if role_of(process.task) in ("migrate", "report") and not self.is_slow:
                yield partial(self._finish, process)

    def end(self, process, exit_code):
        process.container = replace(process.container, phase=events.Phase.EXITED, exit_code=exit_code)
        self._answers.append(events.ContainerExited(process.task.id, process.container.id, exit_code))

    def _finish(self, process):
        release = release_of(process.task)
        has_failed = release.endswith("unmigrated")
        if role_of(process.task) == "migrate" and not has_failed:
            self._migrated.add(release)
        self.end(process, int(has_failed))

    def _answer(self, call):
        answer = super()._answer(call)
        process = self.processes.get(call.container_id) if isinstance(call, effects.Start) else None
        if process is None or role_of(process.task) != "web" or not release_of(process.task).endswith("crashes"):
            return answer
        process.container = replace(process.container, phase=events.Phase.EXITED, exit_code=1)
        return events.StepDone(process.task.id, events.Step.START, process.container)


class ReleaseWorld(World):
    def __init__(self):
        self.migrated = set()
        self.kept = {}  # by slot of web: the release that no update is going to take from it
        super().__init__()

    def new_host(self, name):
        return ReleaseHost(name, self._check_start, self.migrated)

    def serving(self):
        """Return the release that runs in each slot of web."""
        tasks = (process.task for host in self.hosts.values() for process in host.running())
        return {task.slot or task.node_id: release_of(task) for task in tasks if role_of(task) == "web"}

    def settle(self):
        until_ns = self.now_ns + _OBSERVED_NS
        while not self.advance(1):
            if self.now_ns > until_ns and self._is_idle():
                break
        self.now_ns = max(self.now_ns, until_ns)
        for move in self.leader_work():
            move()

    def submit(self, entry):
        before = self.snapshot
        outcome = super().submit(entry)
        for change in entry.changes:
            task = change.object.task
            if change.object.HasField("task") and role_of(task) == "migrate":
                _check_migration(before, task)
            if change.object.HasField("task") and not is_wanted(task):
                fellows = self.snapshot.tasks_of_service(task.service_id).values()
                for new in filter(is_wanted, fellows):
                    if new.replaces == task.id:
                        self._check_stop(before, new)
        return outcome

    def _is_idle(self):
        return not any(self._moves()) and not any(any(host.exits()) for host in self.hosts.values())

    def _check_start(self, _host, process):
        task, release = process.task, release_of(process.task)
        if role_of(task) in ("web", "report"):
            require(release in self.migrated, "own migration", f"{role_of(task)} starts as {release} without it")
        if role_of(task) == "web":
            kept = self.kept.get(task.slot or task.node_id, release)
            require(release == kept, "keeps its release", f"web.{task.slot} had {kept} and starts as {release}")

    def _check_stop(self, before, new):
        """The leader is judged by what it knew: it cannot wait for a crash that no node has reported."""
        old = before.tasks.get(new.replaces)
        if old is None or role_of(new) != "web" or release_of(old) == release_of(new) or not _serves(before, old):
            return
        follows_crash = old.replaces in before.tasks and before.tasks[old.replaces].status.state == TASK_STATE_FAILED
        if follows_crash or not new.slot or self.snapshot.tasks[old.id].desired_state != TASK_STATE_SHUTDOWN:
            return
        if _serves(before, new) or before.nodes[old.node_id].spec.availability == NODE_AVAILABILITY_DRAIN:
            return
        had = {
            task.slot for task in before.tasks_of_service(new.service_id).values() if task.replaces and is_wanted(task)
        }
        wanted = list(filter(is_wanted, self.snapshot.tasks_of_service(new.service_id).values()))
        down = had & {task.slot for task in wanted} - {task.slot for task in wanted if _serves(self.snapshot, task)}
        require(down <= {new.slot}, "spares the healthy", f"web.{new.slot} is stopped while {sorted(down)} are down")


def _check_migration(before, task):
    """Only a stop cuts a migration off, and only a user runs it again."""
    if (old := before.tasks.get(task.id)) is not None:
        is_cut_off = _serves(before, old) and task.desired_state == TASK_STATE_SHUTDOWN and not task.before_stop
        require(not is_cut_off, "runs to its end", f"migrate is stopped as {release_of(task)}")
    elif (old := before.tasks.get(task.replaces)) is not None and old.status.HasField("running_since"):
        is_asked_for = ns(before.services[task.service_id].restart_asked_at) > ns(old.meta.created_at)
        is_repeated = task.spec_version == old.spec_version and not is_asked_for
        require(not is_repeated, "runs once", f"migrate runs again as {release_of(task)}")


def _serves(view, task):
    return is_wanted(task) and task.status.state == TASK_STATE_RUNNING and not view.node_is_gone(task.node_id)
