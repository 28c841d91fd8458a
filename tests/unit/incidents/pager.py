"""A simulated cluster with sites, a channel for people and one for a program."""

from swarm_api.alert_state_pb2 import AlertChannel
from swarm_api.overview_pb2 import Problem
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED, TaskState
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import EVERYTHING
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.alerts.ledger import advanced, alerting_of, differing_since, next_notices
from swarm_manager.core.alerts.messages import Message
from swarm_manager.core.alerts.updates import updated
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.overview.problems import shown_problems
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec

_STEP_S = 10


class Paged(SimulatedCluster):
    """Two nodes. `phone` and `program` are the titles of the notices that each channel has got."""

    def __init__(self) -> None:
        super().__init__("n1", "n2")
        self.phone: list[str] = []
        self.program: list[str] = []
        self.last_text = ""
        self._since_s: dict[str, float] = {}
        stored = alerting_of(self.snapshot)
        stored.channels.add(name="phone", kind=AlertChannel.KIND_NTFY)
        stored.channels.add(name="program", kind=AlertChannel.KIND_WEBHOOK)
        self.put(stored)

    def add(self, name: str, *, node: str = "n1", needs: str = "", is_site: bool = True, image: str = "") -> None:
        """Start a service. One named `migrate` runs once, and the others wait for its end."""
        spec = service_spec(name, image=image or f"{name}:1")
        spec.task.placement.constraints.append(f"node.id == {node}")
        if is_site:
            spec.routes.add(hosts=[f"{name}.test"], port=80)
        if name == "migrate":
            spec.task.restart.condition = spec.task.restart.CONDITION_NONE
            self.end_image("migrate:1", TASK_STATE_COMPLETE)
        if needs == "migrate":
            spec.depends_on.add(service=needs, condition=ServiceDependency.CONDITION_COMPLETED)
        elif needs:
            spec.depends_on.add(service=needs)
        self.create(spec)
        self.run(20)

    def end_image(self, image: str, how: "TaskState.ValueType" = TASK_STATE_FAILED) -> None:
        for worker in self.workers.values():
            worker.broken_images[image] = how

    def crash(self, *names: str) -> None:
        """Make these services crash from now on."""
        for name in names:
            self.end_image(f"{name}:1")
            self.end_task(self.running(name)[0])

    def mend(self, name: str) -> None:
        for worker in self.workers.values():
            del worker.broken_images[f"{name}:1"]

    def picture(self) -> Picture:
        return next_picture(Picture(), Moment(self.snapshot, now_ns=self.now_ns))

    def cards(self, allowed: Grants = EVERYTHING) -> list[Problem]:
        problems = shown_problems(self.picture().findings, allowed).problems
        return [problem for problem in problems if not problem.cause_id]

    def watch(self, seconds: int) -> None:
        """Let time pass, with the leader's loops for alerts."""
        for _ in range(seconds // _STEP_S):
            self.run(_STEP_S)
            holding, now_s = conditions(self.picture()), self.now.seconds
            self._since_s = differing_since(alerting_of(self.snapshot), holding, self._since_s, now_s)
            lasted_s = {key: now_s - began_s for key, began_s in self._since_s.items()}
            self.put(advanced(updated(self.snapshot, holding, now_s), holding, lasted_s, now_s))
            self._since_s = differing_since(alerting_of(self.snapshot), holding, self._since_s, now_s)
            self._deliver()

    def _deliver(self) -> None:
        stored = copy_of(alerting_of(self.snapshot))
        for channel, titles in zip(stored.channels, (self.phone, self.program), strict=True):
            for notice in next_notices(stored, channel):
                message = Message("c", [notice])
                titles.append(message.title.removeprefix("[c] "))
                channel.delivered = notice.number
                if titles is self.phone:
                    self.last_text = message.text
        self.put(stored)
