"""A stack on simulated nodes, behind the manager's real RPCs, as its visitors find it.

An image `NAME:PORT` listens on that port. Visits read only what a node was sent.
"""

import asyncio
from pathlib import Path
from typing import Any

import yaml
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.control_pb2 import DeployStackResponse, WaitServicesRequest
from swarm_api.kinds import NETWORK, name_of
from swarm_api.routing._precedence import claims_by_key, routes_by_site, winner
from swarm_api.specs_pb2 import PrivilegePolicy
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING
from swarm_manager.core.state.objects import copy_of, is_live, is_serving
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.leader.revision_judge import with_outcome
from swarm_worker.core.proxy.backends import servers_of
from swarm_worker.net.dns.names import zones_of
from swarm_worker.net.plan import make_plan

from tests.data_safety.manager import Manager
from tests.unit.core.simulated import SimulatedCluster, report


class ReachedStack(SimulatedCluster):
    """The stack `s`. The image `crashes:80` fails at its start, and `hangs:80` never finishes it."""

    def __init__(self, folder: Path, loop: asyncio.AbstractEventLoop, *, new_leaders: bool) -> None:
        super().__init__("n1", new_leaders=new_leaders)
        self.folder = folder
        self.request = Manager(self, loop).request
        self.worker = self.workers["n1"]
        self.worker.broken_images["crashes:80"] = TASK_STATE_FAILED
        self.worker.stuck.add("hangs:80")

    def host_of(self, node_id: str) -> None:
        """No node answers questions about its disk."""

    def deploy(
        self, services: dict[str, Any], *, dry_run: bool = False, allow_mount_changes: bool = False, **sections: Any
    ) -> DeployStackResponse:
        file = self.folder / "compose.yaml"
        file.write_text(yaml.safe_dump({"services": services, **sections}))
        request = convert(load([str(file)], environ={}), "s", prune=True).request
        request.dry_run = dry_run
        request.allow_mount_changes = allow_mount_changes
        response = self.request(request)
        self.now_ns += SECOND_NS
        return response

    def up(self, services: dict[str, Any], **sections: Any) -> None:
        self.deploy(services, **sections)
        self.settle()

    def settle(self) -> None:
        self.run(30)
        for stack in self.snapshot.stacks.values():
            if judged := with_outcome(self.snapshot, stack, self.now_ns):
                self.put(judged)

    def listen(self, image: str, *ports: int, service: str = "") -> None:
        """Report the image's tasks as running, without a health check. By default those of all services are meant."""
        for task in self.tasks_with(image):
            if service not in ("", task.service_annotations.name):
                continue
            self.worker.states[task.id] = TASK_STATE_RUNNING
            news = report(task.id, TASK_STATE_RUNNING)
            news.status.container.sockets.decide = True
            news.status.container.sockets.ports.extend(ports)
            self._report("n1", [news])

    def look_up(self, image: str, address: str) -> None:
        (task,) = self.tasks_with(image)
        news = report(task.id, TASK_STATE_RUNNING)
        news.status.container.sockets.looked_up.append(address)
        self._report("n1", [news])

    def allow_everything(self) -> None:
        cluster = copy_of(self.snapshot.cluster)
        cluster.spec.policy = PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED
        self.put(cluster)

    def write_anonymous_volume(self, image: str, target: str) -> None:
        (task,) = self.tasks_with(image)
        news = report(task.id, TASK_STATE_RUNNING)
        news.status.container.anonymous_volumes.add(name="a" * 64, target=target, has_data=True)
        self._report("n1", [news])
        self.settle()

    def tasks_with(self, image: str) -> list[Any]:
        return [task for task in self.snapshot.tasks.values() if is_live(task) and task.spec.container.image == image]

    def names(self) -> set[str]:
        return {name_of(service) for service in self.snapshot.services.values() if not service.pending_delete}

    def progress_of(self, name: str) -> Any:
        return self.request(WaitServicesRequest(services=[name], max_wait={})).progress[name]

    def has_converged(self, name: str) -> bool:
        found = self.progress_of(name)
        return found.verdict == found.VERDICT_CONVERGED

    def at_port(self, number: int) -> set[str]:
        ports = make_plan(self.worker.assignments.values(), "n1").ports
        return {
            self._answer(*target) for port in ports if port.published_port == number for target in port.destinations()
        }

    def at_host(self, host: str, path: str = "/") -> set[str]:
        routes = routes_by_site(self._sent("route")).get(host, [])
        claims = claims_by_key(host, "https", routes, lambda text: {text.encode()})
        matching = [claim for key in claims if f"{path}?".encode().startswith(key) for claim in claims[key]]
        if not matching:
            return set()
        assigned = winner(matching).assigned
        if assigned.closed:
            return {"closed"}
        if assigned.route.allowed_addresses:
            return set(assigned.route.allowed_addresses)
        endpoints = self._serving(assigned.service_id, self.snapshot.ingress_network().id)
        targets = (server.address.split(":") for server in servers_of(assigned, endpoints).values() if server.weight)
        return {self._answer(address, int(port)) for address, port in targets}

    def at_name(self, network: str, name: str) -> dict[str, set[str]]:
        """Return the answers at port 80, by virtual IP."""
        network_id = self.snapshot.named(NETWORK, network).id
        return {
            found.virtual_ip: {self._answer(end.address, 80) for end in self._serving(found.service_id, network_id)}
            for found in self._sent("service")
            if found.network_id == network_id and name in found.aliases
        }

    def called_by(self, image: str, name: str) -> set[str]:
        """Return who answers the image's tasks at port 80, when they look the name up."""
        plan = make_plan(self.worker.assignments.values(), "n1")
        answers = set()
        for task in filter(is_serving, self.tasks_with(image)):
            first = task.networks[0]
            found = zones_of(plan).find(plan.networks[first.network_id].gateway, first.address, name)
            callees = [sent for sent in self._sent("service") if sent.virtual_ip in found.addresses]
            ends = [end for callee in callees for end in self._serving(callee.service_id, callee.network_id)]
            answers |= {self._answer(end.address, 80) for end in ends} or {"nobody"}
        return answers

    def _sent(self, kind: str) -> list[Any]:
        return [getattr(item, kind) for item in self.worker.assignments.values() if item.HasField(kind)]

    def _serving(self, service_id: str, network_id: str) -> list[Any]:
        endpoints = (end for end in self._sent("endpoint") if end.serving)
        return [end for end in endpoints if (end.service_id, end.network_id) == (service_id, network_id)]

    def _answer(self, address: str, port: int) -> str:
        (task,) = (task for task in self.worker.tasks() if address in [joined.address for joined in task.networks])
        name, _, listens_on = task.spec.container.image.partition(":")
        return name if int(listens_on) == port else "refused"
