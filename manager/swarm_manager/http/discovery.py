"""HTTP service discovery for Prometheus: the cluster's nodes and tasks as targets.

The labels are those of Prometheus' own `dockerswarm_sd_configs`, so rules that were written for Docker Swarm work.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from aiohttp import web
from swarm_api.addresses import join_address, split_address
from swarm_api.naming import node_name, stable_task_name
from swarm_api.objects_pb2 import NetworkAttachment, Node, Service, Task
from swarm_api.states import state_name
from swarm_api.text.enums import label
from swarm_api.types_pb2 import NodeAvailability, NodeRole, NodeState

from swarm_manager.core.state.snapshot import View
from swarm_manager.store.interface import Store

PORT_LABEL = "prometheus.port"  # of a service: where its tasks serve their metrics
PATH_LABEL = "prometheus.path"
SCHEME_LABEL = "prometheus.scheme"
_HIGHEST_PORT = 65535
_META = "__meta_dockerswarm_"

Labels = dict[str, str]
Target = dict[str, Any]


class Discovery:
    """Answers Prometheus' `http_sd_configs`."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def nodes(self, request: web.Request) -> web.Response:
        """`/sd/nodes?port=PORT[&role=manager]`: each node at this port."""
        _check_parameters(request, {"port", "role"})
        port, role = _port(request.query.get("port", "")), request.query.get("role", "")
        if role not in ("", "manager", "worker"):
            raise web.HTTPBadRequest(text=f"role must be manager or worker, not {role!r}\n")
        return web.json_response(list(node_targets(self._store.snapshot, port, role)))

    async def tasks(self, request: web.Request) -> web.Response:
        """`/sd/tasks[?label=KEY[=VALUE]][&network=NAME]`: the running tasks of services that say where metrics are."""
        _check_parameters(request, {"label", "network"})
        labels = (text.partition("=") for text in request.query.getall("label", []))
        wanted = {key: value if equals else None for key, equals, value in labels}
        return web.json_response(list(task_targets(self._store.snapshot, wanted, request.query.get("network", ""))))


def node_targets(view: View, port: int, role: str = "") -> Iterator[Target]:
    """All nodes, or those of one role; also those that are down, which Prometheus then shows as such."""
    for node in view.nodes.values():
        if node.status.address and role in ("", label(NodeRole, node.role)):
            yield {"targets": [join_address(node.status.address, port)], "labels": _node_labels(node)}


def task_targets(view: View, wanted: Mapping[str, str | None], network: str = "") -> Iterator[Target]:
    """The running tasks of services that have `PORT_LABEL` and the wanted labels, in their first network or this one.

    Those labels with None for their value may have any.
    """
    for service in view.services.values():
        labels = service.spec.annotations.labels
        if PORT_LABEL not in labels or not all(_matches(labels, key, value) for key, value in wanted.items()):
            continue
        for task in view.tasks_of_service(service.id).values():
            joined = _attachment(view, task, network)
            if joined is not None and view.is_known_to_run(task):
                yield {
                    "targets": [f"{joined.address}:{labels[PORT_LABEL]}"],
                    "labels": _task_labels(view, service, task, joined),
                }


def _attachment(view: View, task: Task, name: str) -> NetworkAttachment | None:
    for joined in task.networks:
        network = view.networks.get(joined.network_id)
        if network is None or not joined.address or network.spec.ingress:
            continue
        if name in ("", network.spec.annotations.name):
            return joined
    return None


def _node_labels(node: Node) -> Labels:
    description = node.description
    labels = {
        "node_id": node.id,
        "node_hostname": node_name(node),
        "node_address": node.status.address,
        "node_availability": label(NodeAvailability, node.spec.availability),
        "node_role": label(NodeRole, node.role),
        "node_status": label(NodeState, node.status.state),
        "node_engine_version": description.engine.version,
        "node_platform_architecture": description.platform.architecture,
        "node_platform_os": description.platform.os,
    }
    if node.manager_address:
        labels["node_manager_address"] = split_address(node.manager_address)[0]
    return _meta(labels | _user_labels("node_label_", node.spec.annotations.labels))


def _task_labels(view: View, service: Service, task: Task, joined: NetworkAttachment) -> Labels:
    annotations = service.spec.annotations
    labels = {
        "service_id": service.id,
        "service_name": annotations.name,
        "service_mode": service.spec.WhichOneof("mode") or "replicated",
        "task_id": task.id,
        "task_name": stable_task_name(task),
        "task_slot": str(task.slot),
        "task_state": state_name(task.status.state),
        "task_desired_state": state_name(task.desired_state),
        "task_container_id": task.status.container.container_id,
        "network_id": joined.network_id,
        "network_name": view.networks[joined.network_id].spec.annotations.name,
    }
    found = _meta(labels | _user_labels("service_label_", annotations.labels))
    if node := view.nodes.get(task.node_id):
        found |= _node_labels(node)
    for name, key in (("__metrics_path__", PATH_LABEL), ("__scheme__", SCHEME_LABEL)):
        if key in annotations.labels:
            found[name] = annotations.labels[key]
    return found


def _user_labels(prefix: str, labels: Mapping[str, str]) -> Labels:
    return {prefix + re.sub(r"[^a-zA-Z0-9_]", "_", key): value for key, value in labels.items()}


def _meta(labels: Mapping[str, str]) -> Labels:
    return {_META + name: value for name, value in labels.items()}


def _matches(labels: Mapping[str, str], key: str, value: str | None) -> bool:
    return key in labels and value in (None, labels[key])


def _port(text: str) -> int:
    if not (text.isascii() and text.isdigit() and 0 < int(text) <= _HIGHEST_PORT):
        raise web.HTTPBadRequest(text=f"port must be a number from 1 to {_HIGHEST_PORT}: /sd/nodes?port=9377\n")
    return int(text)


def _check_parameters(request: web.Request, known: set[str]) -> None:
    if unknown := sorted(set(request.query) - known):
        raise web.HTTPBadRequest(text=f"unknown parameter {unknown[0]!r}: there is {', '.join(sorted(known))}\n")
