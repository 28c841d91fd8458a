"""Scenarios as text: commands for a simulated cluster, and what they print.

A scenario is a file of paragraphs.  Each starts with a command after `> `; the lines below it are its output.  Lines
that start with `#` are comments.  The test runs the commands and compares the output.  With REWRITE_SCENARIOS=1 in the
environment it writes the output to the file instead, for a person to review.

Commands
    nodes NAME ...                       add ready nodes
    node NAME label=value ...            add one with labels
    network NAME [SUBNET]
    create NAME [replicas=N | mode=global | mode=replicated-job max-concurrent=N | mode=global-job] [image=I]
           [networks=A,B] [publish=8080:80,:81,host/90:90] [depends=B:healthy[:restart|optional]]
           [labels=K:V] [memory=MIB] [generic=NAME:N] [volume=NAME[:DRIVER] [per-replica=yes]]
           [constraint=EXPR] [affinity=EXPR] [prefer=node.labels.L,...] [strategy=spread|binpack|random]
           [max-replicas-per-node=N] [rebalance=yes] [on-disconnect=keep|replace|stop]
           [order=start-first] [parallelism=N] [delay=S] [monitor=S] [on-failure=pause|continue|rollback]
           [max-failure-ratio=R] [update-canary=N|P%]
           [restart=any|on-failure|none] [restart-delay=S] [max-attempts=N] [window=S]
           [schedule=*/5_*_*_*_* concurrency=forbid|allow|replace time-zone=Z starting-deadline=S suspended=yes]
    update NAME ... [canary=N|P%]        options as for create; force=1: replace the tasks, or run a job again
    no-policy NAME                       as if it came from a compose file that names no restart policy
    promote NAME | rollback NAME [N]     promote the canary | restore the previous spec, or go back N versions
    pause-update NAME | resume-update NAME
    restart NAME | restart-task NAME.SLOT
    recreate NAME                        restart it with new containers
    stop NAME | start NAME
    reboot NODE                          its containers end, and it is back at once
    rebalance NAME                       request it
    rm NAME | rm-network NAME | rm-node NODE
    lose NODE | return NODE | drain NODE | activate NODE | pause NODE
    listen NODE [PORT ...]               programs on the node listen on these TCP ports, and on no others
    broken IMAGE [rejected|ok]           containers of the image fail when they start; ok: they start again
    harmless IMAGE                       containers of the image leave their data unchanged
    stuck IMAGE                          containers of the image start, but do not become healthy
    fetching NODE [IMAGE ...]            the node takes forever to get these images, and no others
    end NAME.SLOT [complete]             the container fails, or completes
    unready NAME.SLOT | ready NAME.SLOT  its newest task fails, or passes, the check of `readiness=yes`
    complete NAME                        all running containers complete
    plan                                 the leader plans once
    step                                 every worker takes one step
    run [SECONDS]                        plan and step until nothing changes, then let this much time pass
    sleep SECONDS                        let time pass without a leader
    tasks NAME                           the tasks that should run: slot, node, state
    containers NAME                      the containers of those tasks, and the ones that were set aside
    history NAME                         all tasks, with desired states and errors
    status NAME                          wanted and running tasks, what the service waits for, its update's state
    runs NAME                            the runs of a scheduled job, and the next time
    assignments NODE KIND                what the node was sent: endpoint, service, port, network, task, secret
    networks                             subnets and VXLAN ids
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial, reduce

from swarm_api.objects_pb2 import ScheduledRun, Task, UpdateStatus
from swarm_api.spec import modes
from swarm_api.spec.affinities import affinity_from_text
from swarm_api.spec.modes import is_job
from swarm_api.specs_pb2 import CronSchedule, Placement, ServiceDependency, ServiceSpec, TaskSpec
from swarm_api.states import state_name
from swarm_api.syntax.quantities import parse_share
from swarm_api.text.enums import from_label, label
from swarm_api.types_pb2 import (
    RESTART_ORIGIN_DEFAULT,
    Mount,
    NodeAvailability,
    PortConfig,
    RestartPolicy,
    TaskState,
    UpdateConfig,
)
from swarm_manager.control.service_updates import (
    paused,
    promoted,
    recreated,
    restarted,
    restarted_task,
    resumed,
    rolled_back,
)
from swarm_manager.core.orchestrate.updates.skipped_one_shots import must_skip, skip_restored
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS

from tests.unit.core.simulated import SimulatedCluster, WorkerWithContainers


@dataclass
class Paragraph:
    """A command with its comment."""

    command: str
    comment: list[str]


def parse(text: str) -> list[Paragraph]:
    paragraphs: list[Paragraph] = []
    comment: list[str] = []
    for line in text.splitlines():
        if line.startswith("> "):
            paragraphs.append(Paragraph(line[2:], comment))
            comment = []
        elif line.startswith("#"):
            comment.append(line)
    return paragraphs


def replay(text: str, *, new_leaders: bool) -> str:
    """Runs a scenario and returns it with the current output. `new_leaders`: the leader changes before every plan."""
    stage = Stage(new_leaders=new_leaders)
    lines: list[str] = []
    for paragraph in parse(text):
        lines += ["", *paragraph.comment] if paragraph.comment and lines else paragraph.comment
        lines += [f"> {paragraph.command}", *stage.run_command(paragraph.command)]
    return "\n".join(lines) + "\n"


class Stage:
    """A simulated cluster that takes commands."""

    def __init__(self, *, new_leaders: bool) -> None:
        self.cluster = SimulatedCluster(new_leaders=new_leaders, worker=WorkerWithContainers)

    def run_command(self, command: str) -> list[str]:
        verb, *words = command.split()
        action: Callable[..., list[str] | None] = getattr(self, verb.replace("-", "_"))
        options = dict(word.split("=", 1) for word in words if "=" in word)
        names = [word for word in words if "=" not in word]
        return action(*names, **{key.replace("-", "_"): value for key, value in options.items()}) or []

    # Commands

    def nodes(self, *names: str) -> None:
        for name in names:
            self.cluster.add_node(name)

    def node(self, name: str, **labels: str) -> None:
        self.cluster.add_node(name, **labels)

    def network(self, name: str, subnet: str = "") -> None:
        self.cluster.add_network(name, subnet)

    def create(self, name: str, **options: str) -> None:
        spec = ServiceSpec()
        spec.annotations.name = name
        spec.task.container.image = "app:1"
        mode = options.pop("mode", "replicated")
        getattr(spec, mode.replace("-", "_")).SetInParent()
        if mode in ("replicated", "replicated-job"):
            _replicas(spec, "1")
        apply_options(spec, options)
        self.cluster.create(spec)

    def update(self, name: str, canary: str = "", **options: str) -> None:
        spec = copy_of(self.cluster.service(name).spec)
        apply_options(spec, options)
        self.cluster.set_spec(name, spec, parse_share(canary) if canary else None)

    def no_policy(self, name: str) -> None:
        self.update(name, restart="on-failure")
        service = copy_of(self.cluster.service(name))
        service.restart_origin = RESTART_ORIGIN_DEFAULT
        self.cluster.put(service)

    def promote(self, name: str) -> None:
        self.cluster.put(promoted(self.cluster.service(name), "ann", self.cluster.now))

    def rollback(self, name: str, steps: str = "") -> None:
        view, service = self.cluster.snapshot, self.cluster.service(name)
        version = service.history[int(steps) - 1].version.index if steps else 0
        restored = rolled_back(service, version, self.cluster.now)
        if must_skip(view, view, restored):
            skip_restored(view, restored)
        self.cluster.put(restored)

    def restart(self, name: str) -> None:
        self.cluster.put(restarted(self.cluster.service(name), "ann", self.cluster.now))

    def recreate(self, name: str) -> None:
        self.cluster.put(recreated(self.cluster.service(name), "ann", self.cluster.now))

    def stop(self, name: str) -> None:
        modes.stop(spec := copy_of(self.cluster.service(name).spec))
        self.cluster.set_spec(name, spec)

    def start(self, name: str) -> None:
        modes.start(spec := copy_of(self.cluster.service(name).spec))
        self.cluster.set_spec(name, spec)

    def reboot(self, name: str) -> None:
        self.cluster.reboot(name)

    def restart_task(self, which: str) -> None:
        name, _, slot = which.rpartition(".")
        task = next(task for task in self.cluster.running(name) if slot in (str(task.slot), task.node_id))
        self.cluster.put(restarted_task(self.cluster.service(name), task))

    def pause_update(self, name: str) -> None:
        self.cluster.put(paused(self.cluster.service(name), "ann", self.cluster.now))

    def resume_update(self, name: str) -> None:
        self.cluster.put(resumed(self.cluster.service(name), "ann", self.cluster.now))

    def rm(self, name: str) -> None:
        self.cluster.remove(name)

    def rm_network(self, name: str) -> None:
        network = copy_of(self.cluster.snapshot.networks[f"net-{name}"])
        network.pending_delete = True
        self.cluster.put(network)

    def rm_node(self, name: str) -> None:
        self.cluster.remove_node(name)

    def lose(self, name: str) -> None:
        self.cluster.lose(name)

    def return_(self, name: str) -> None:
        self.cluster.connect(name)

    def drain(self, name: str) -> None:
        self.cluster.set_availability(name, NodeAvailability.NODE_AVAILABILITY_DRAIN)

    def activate(self, name: str) -> None:
        self.cluster.set_availability(name, NodeAvailability.NODE_AVAILABILITY_ACTIVE)

    def pause(self, name: str) -> None:
        self.cluster.set_availability(name, NodeAvailability.NODE_AVAILABILITY_PAUSE)

    def listen(self, name: str, *ports: str) -> None:
        node = copy_of(self.cluster.snapshot.nodes[name])
        node.description.tcp_ports[:] = map(int, ports)
        self.cluster.put(node)

    def broken(self, image: str, how: str = "failed") -> None:
        for worker in self.cluster.workers.values():
            worker.broken_images.pop(image, None)
            if how != "ok":
                worker.broken_images[image] = from_label(TaskState, how)

    def harmless(self, image: str) -> None:
        for worker in self.cluster.workers.values():
            worker.harmless.add(image)

    def stuck(self, image: str) -> None:
        for worker in self.cluster.workers.values():
            worker.stuck.add(image)

    def fetching(self, node: str, *images: str) -> None:
        self.cluster.workers[node].fetching = set(images)

    def end(self, name: str, how: str = "failed") -> None:
        service, _, slot = name.rpartition(".")
        runs = (t for t in self.cluster.tasks(service) if t.status.state == TaskState.TASK_STATE_RUNNING)
        task = next(t for t in runs if slot in (str(t.slot), t.node_id))
        self.cluster.end_task(task, from_label(TaskState, {"failed": "FAILED", "complete": "COMPLETE"}[how]))

    def ready(self, name: str, *, is_ready: bool = True) -> None:
        service, _, slot = name.rpartition(".")
        in_slot = (task for task in self.cluster.wanted(service) if str(task.slot) == slot)
        self.cluster.set_ready(max(in_slot, key=lambda task: task.spec_version.index), is_ready=is_ready)

    def unready(self, name: str) -> None:
        self.ready(name, is_ready=False)

    def complete(self, name: str) -> None:
        for task in self.cluster.running(name):
            self.cluster.end_task(task, TaskState.TASK_STATE_COMPLETE)

    def rebalance(self, name: str) -> None:
        service = copy_of(self.cluster.service(name))
        service.rebalance_asked_at.CopyFrom(self.cluster.now)
        self.cluster.put(service)

    def plan(self) -> None:
        self.cluster.plan()

    def step(self) -> None:
        self.cluster.step_workers()

    def run(self, seconds: str = "0") -> None:
        self.cluster.run(float(seconds))

    # Output

    def tasks(self, name: str) -> list[str]:
        return [
            f"  {task.slot or '-'}  {task.node_id or '?':<4} {_format_task(task)}" for task in self.cluster.wanted(name)
        ]

    def containers(self, name: str) -> list[str]:
        return [
            f"  {t.slot or '-'}  {t.node_id or '?':<4} {t.status.container.container_id or '-'}  "
            f"{'set aside' if t.set_aside else state_name(t.status.state)}"
            for t in self.cluster.tasks(name)
            if t.set_aside or t.desired_state <= TaskState.TASK_STATE_RUNNING
        ]

    def history(self, name: str) -> list[str]:
        return [
            f"  {t.slot or '-'}  {t.node_id or '?':<4} {t.spec.container.image:<8} {state_name(t.status.state):<9} "
            f"wanted {state_name(t.desired_state)}{': ' + t.status.err if t.status.err else ''}"
            for t in self.cluster.tasks(name)
        ]

    def status(self, name: str) -> list[str]:
        service = self.cluster.service(name)
        now = progress(self.cluster.snapshot, service.id, self.cluster.now_ns)
        lines = [f"  {now.running} of {now.wanted} running"]
        if is_job(service.spec):
            lines = [f"  {now.completed} of {now.wanted} completed, {now.running} running, {now.failed} failed"]
        if now.waiting_for:
            lines.append(f"  {now.waiting_for}")
        if service.update_status.state != UpdateStatus.STATE_NONE:
            lines.append(f"  {service.update_status.message}")
        return lines

    def runs(self, name: str) -> list[str]:
        status = self.cluster.service(name).schedule_status
        lines = [
            f"  {run.iteration or '-'}  {run.scheduled_at.ToJsonString() if run.HasField('scheduled_at') else '-'}  "
            f"{label(ScheduledRun.Outcome, run.outcome)}{': ' + run.message if run.message else ''}"
            for run in status.runs
        ]
        following = status.next_run_at.ToJsonString() if status.HasField("next_run_at") else status.message or "never"
        return [*lines, f"  next: {following}"]

    def sleep(self, seconds: str) -> None:
        self.cluster.now_ns += int(seconds) * SECOND_NS

    def assignments(self, node: str, kind: str) -> list[str]:
        items = sorted(self.cluster.workers[node].assignments.items())
        return [f"  {key} {_format_item(getattr(item, kind))}".rstrip() for key, item in items if item.HasField(kind)]

    def networks(self) -> list[str]:
        found = sorted(self.cluster.snapshot.networks.values(), key=lambda n: n.vni)
        return [f"  {n.spec.annotations.name:<8} {n.subnet or '-':<16} {n.vni}" for n in found]

    def __getattr__(self, verb: str) -> Callable[..., None]:
        if verb == "return":
            return self.return_
        raise AttributeError(f"no command {verb}")


def _format_task(task: Task) -> str:
    text = state_name(task.status.state)
    if task.desired_state < TaskState.TASK_STATE_RUNNING:
        text += ", to start later"
    if task.status.err:
        text += f": {task.status.err}"
    return text


def _format_item(item: object) -> str:
    fields = ("address", "virtual_ip", "serving", "aliases", "gateway", "name")
    values = ((f, getattr(item, f)) for f in fields if hasattr(item, f))
    return " ".join(f"{f}={','.join(v) if f == 'aliases' else v}" for f, v in values if v)


def apply_options(spec: ServiceSpec, options: dict[str, str]) -> None:
    for key, value in options.items():
        if key in _FIELDS:
            path, convert = _FIELDS[key]
            *parents, name = path.split(".")
            setattr(reduce(getattr, parents, spec), name, convert(value))
        else:
            _OPTIONS[key](spec, value)


def _is_yes(text: str) -> bool:
    return text == "yes"


#: Options that set one field: its path in the spec, and how to convert the value.
_FIELDS: dict[str, tuple[str, Callable[[str], object]]] = {
    "image": ("task.container.image", str),
    "readiness": ("task.container.healthcheck.readiness", _is_yes),
    "rebalance": ("rebalance", _is_yes),
    "on_disconnect": ("task.on_disconnect", partial(from_label, TaskSpec.OnDisconnect)),
    "strategy": ("task.placement.strategy", partial(from_label, Placement.Strategy)),
    "max_replicas_per_node": ("task.placement.max_replicas", int),
    "restart": ("task.restart.condition", partial(from_label, RestartPolicy.Condition)),
    "restart_delay": ("task.restart.delay.seconds", int),
    "max_attempts": ("task.restart.max_attempts", int),
    "window": ("task.restart.window.seconds", int),
    "order": ("update.order", partial(from_label, UpdateConfig.Order)),
    "parallelism": ("update.parallelism", int),
    "delay": ("update.delay.seconds", int),
    "monitor": ("update.monitor.seconds", int),
    "max_failure_ratio": ("update.max_failure_ratio", float),
    "max_concurrent": ("replicated_job.max_concurrent", int),
    "schedule": ("schedule.expression", lambda text: text.replace("_", " ")),
    "concurrency": ("schedule.concurrency", partial(from_label, CronSchedule.Concurrency)),
    "time_zone": ("schedule.time_zone", str),
    "starting_deadline": ("schedule.starting_deadline.seconds", int),
    "suspended": ("schedule.suspended", _is_yes),
}


def _replicas(spec: ServiceSpec, value: str) -> None:
    if spec.HasField("replicated_job"):
        spec.replicated_job.total_completions = int(value)
    else:
        spec.replicated.replicas = int(value)


def _force(spec: ServiceSpec, value: str) -> None:
    spec.task.force_update += int(value)


def _on_failure(spec: ServiceSpec, value: str) -> None:
    spec.update.failure_action = from_label(UpdateConfig.FailureAction, value)
    if value == "pause":
        spec.update.only_pauses = True


def _update_canary(spec: ServiceSpec, value: str) -> None:
    spec.update.canary.CopyFrom(parse_share(value))


def _networks(spec: ServiceSpec, value: str) -> None:
    del spec.task.networks[:]
    for entry in value.split(","):
        name, *addresses = entry.split("@")
        spec.task.networks.add(target=f"net-{name}", addresses=addresses)


def _publish(spec: ServiceSpec, value: str) -> None:
    for port in value.split(","):
        published, _, target = port.partition(":")
        is_host = published.startswith("host/")
        spec.endpoint.ports.add(
            target_port=int(target),
            published_port=int(published.removeprefix("host/") or 0),
            publish_mode=PortConfig.PUBLISH_MODE_HOST if is_host else PortConfig.PUBLISH_MODE_INGRESS,
        )


def _constraint(spec: ServiceSpec, value: str) -> None:
    spec.task.placement.constraints[:] = [value] if value != "-" else []


def _depends(spec: ServiceSpec, value: str) -> None:
    service, condition, *options = value.split(":")
    condition_number = from_label(ServiceDependency.Condition, condition)
    spec.depends_on.add(
        service=service, condition=condition_number, restart="restart" in options, optional="optional" in options
    )


def _per_replica(spec: ServiceSpec, value: str) -> None:
    spec.task.container.mounts[-1].per_replica = value == "yes"


def _volume(spec: ServiceSpec, value: str) -> None:
    name, _, driver = value.partition(":")
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=name, target="/data", volume_driver=driver)


def _memory(spec: ServiceSpec, value: str) -> None:
    spec.task.resources.reservations.memory_bytes = int(value) * 2**20


def _prefer(spec: ServiceSpec, value: str) -> None:
    for descriptor in value.split(","):
        spec.task.placement.preferences.add(descriptor=descriptor)


def _affinity(spec: ServiceSpec, value: str) -> None:
    for text in value.split(","):
        spec.task.placement.affinities.append(affinity_from_text(text))


def _generic(spec: ServiceSpec, value: str) -> None:
    name, _, count = value.partition(":")
    spec.task.resources.reservations.generic[name] = int(count)


def _labels(spec: ServiceSpec, value: str) -> None:
    key, _, text = value.partition(":")
    spec.annotations.labels[key] = text


_OPTIONS: dict[str, Callable[[ServiceSpec, str], None]] = {
    "replicas": _replicas,
    "force": _force,
    "on_failure": _on_failure,
    "update_canary": _update_canary,
    "networks": _networks,
    "publish": _publish,
    "constraint": _constraint,
    "depends": _depends,
    "memory": _memory,
    "prefer": _prefer,
    "affinity": _affinity,
    "generic": _generic,
    "labels": _labels,
    "volume": _volume,
    "per_replica": _per_replica,
}

__all__ = ["parse", "replay"]
