"""What a node is sent because of its tasks: the tasks, their secrets and configs, and the logins for their images.

A task is sent without its observed state, so that what a worker reports is not sent back to it.  Of a task that has
ended the node is only sent that it keeps the container, until the task is forgotten
(docs/internals/design.md#stopped-containers).
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from functools import cache, partial

from swarm_api.dispatcher_pb2 import (
    Assignment,
    ConfigAssignment,
    SecretAssignment,
)
from swarm_api.naming import (
    CONFIG_KEY,
    REGISTRY_KEY,
    SECRET_KEY,
    TASK_KEY,
)
from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Proof, Task, TaskStatus
from swarm_api.specs_pb2 import ClusterSpec, ContainerSpec
from swarm_api.types_pb2 import (
    TASK_STATE_ORPHANED,
    TASK_STATE_REMOVE,
    TASK_STATE_SHUTDOWN,
)

from swarm_manager.core.access.registries import sources_of
from swarm_manager.core.dispatch.assignment_set import (
    TaskPart,
)
from swarm_manager.core.state.objects import (
    copy_of,
    is_assigned,
    is_live,
)
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.trail import differing_keys


def task_part(view: View, node_id: str, before: TaskPart, data_version: object) -> TaskPart:
    """Compute what the node's tasks give, with the help of what they gave in any other snapshot.

    Two snapshots may share a `data_version` only if the tasks that both have get the same files and logins in both.
    """
    tasks, hostname = view.tasks_on_node(node_id), machine_hostname(view.nodes[node_id])
    if before.hostname != hostname:
        before = TaskPart()
    changed = differing_keys(before.tasks, tasks)
    if not changed and before.data_version is data_version:
        return before
    old, new = _active(before.tasks, changed), _active(tasks, changed)
    files = _recounted(before.files, _file_keys(old), _file_keys(new))
    networks = _recounted(before.networks, _network_ids(old), _network_ids(new))
    if before.data_version is data_version:
        stale_files, stale_logins = files.keys() - before.files.keys(), changed
    else:
        stale_files, stale_logins = set(files), changed.union(tasks)
    items = {TASK_KEY + task_id: _task(view, tasks.get(task_id), hostname) for task_id in changed}
    items |= dict.fromkeys(before.files.keys() - files.keys())
    items |= {key: _file(view, key) for key in stale_files}
    items |= {REGISTRY_KEY + task_id: None for task_id in stale_logins}
    items |= {item.key: item for item in _registries(view, _active(tasks, stale_logins))}
    return TaskPart(before.part.updated(items), tasks, hostname, data_version, files, networks)


def as_sent(task: Task, hostname: str = "") -> Task:
    """The task as its node is sent it, without what was observed of it; of one that has ended, only that."""
    if not is_live(task):
        return Task(id=task.id, desired_state=TASK_STATE_SHUTDOWN, status=TaskStatus(state=task.status.state))
    sent = copy_of(task)
    sent.ClearField("status")
    sent.ClearField("meta")
    if task.HasField("proof"):  # early health checks wait for the earlier tasks' ports, which never change
        sent.proof.CopyFrom(Proof(before=task.proof.before, named_before=task.proof.named_before))
    sent.node_hostname = hostname
    if task.hostname:  # where nodes of every release look for it
        sent.spec.container.hostname = task.hostname
    return sent


def is_kept(task: Task) -> bool:
    """Whether the node keeps the container of a task that has ended: people read its log."""
    had_container = bool(task.status.container.container_id)
    return had_container and task.status.state != TASK_STATE_ORPHANED and task.desired_state < TASK_STATE_REMOVE


def needs_of(view: View, task: Task) -> list[Assignment]:
    """Return the secrets, configs and logins of one task."""
    files = (_file(view, key) for key in dict.fromkeys(_file_keys([task])))
    return [*filter(None, files), *_registries(view, [task])]


def _task(view: View, task: Task | None, hostname: str) -> Assignment | None:
    if task is not None and is_assigned(task) and (is_live(task) or is_kept(task)):
        sent = as_sent(task, hostname)
        if view.is_simulated(task.node_id) and view.is_end_awaited(task.service_annotations.name):
            sent.of_job = True  # it has no program that could end, so its node has to be told
        return Assignment(task=sent)
    return None


def _active(tasks: Mapping[str, Task], task_ids: Iterable[str]) -> list[Task]:
    """Return those of these tasks that are assigned and have not ended."""
    return [task for task in map(tasks.get, task_ids) if task is not None and is_assigned(task) and is_live(task)]


def _recounted(uses: Counter[str], ended: list[str], begun: list[str]) -> Counter[str]:
    if ended == begun:
        return uses
    counted = uses.copy()
    counted.update(begun)
    counted.subtract(ended)
    return +counted


def _network_ids(tasks: list[Task]) -> list[str]:
    return [attachment.network_id for task in tasks for attachment in task.networks]


def _file_keys(tasks: list[Task]) -> list[str]:
    containers = [task.spec.container for task in tasks]
    secrets = [SECRET_KEY + reference.secret_id for container in containers for reference in container.secrets]
    configs = [CONFIG_KEY + reference.config_id for container in containers for reference in container.configs]
    return secrets + configs


def _file(view: View, key: str) -> Assignment | None:
    if (secret := view.secrets.get(key.removeprefix(SECRET_KEY))) is not None:
        item = SecretAssignment(id=secret.id, name=secret.spec.annotations.name)
        item.data, item.templating = secret.spec.data, secret.spec.templating
        return Assignment(key=key, secret=item)
    if (config := view.configs.get(key.removeprefix(CONFIG_KEY))) is not None:
        file = ConfigAssignment(id=config.id, name=config.spec.annotations.name)
        file.data, file.templating = config.spec.data, config.spec.templating
        return Assignment(key=key, config=file)
    return None


def _registries(view: View, tasks: list[Task]) -> Iterator[Assignment]:
    """How the tasks' images are pulled.  Specs hold no login, so a task that moves has the latest one."""
    settings = view.cluster.spec if view.cluster else ClusterSpec()
    if not (view.secrets or view.stack_follows or settings.registry_mirrors or settings.insecure_registries):
        return
    sources = cache(partial(sources_of, view))
    for task in tasks:
        if task.spec.container.pull_policy != ContainerSpec.PULL_POLICY_NEVER:
            found = sources(task.service_annotations.name, task.spec.container.image)
            first = found.sources[0]
            if len(found.sources) > 1 or first.username or first.insecure or first.login_namespace:
                yield Assignment(key=REGISTRY_KEY + task.id, registry=found)
