"""Everyday changes to a cluster of some size, and the function calls that follow each.

The manager is that of `tests/year`, with the real table of the leader's loops, so a new loop is counted too. What
changes runs on one node and the rest on another, because a node's assignments may cost by that node's tasks.
"""

import asyncio
import cProfile
import time
from collections import Counter
from functools import partial

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING, Mount
from swarm_manager.core.state.objects import copy_of

from tests.year.clock import virtual_time
from tests.year.outside import Outside
from tests.year.story import Story

#: A multiple of the periods of all frequent loops, and long enough for the last consequence of each change.
WINDOW_S = 60
_SERVICES_OF_A_SITE = 10


def _service(name, node="n1"):
    image = f"registry.example.com/{name.partition('_')[0]}@sha256:{'a' * 64}"
    task = {"container": {"image": image}, "placement": {"constraints": [f"node.hostname=={node}"]}}
    return ServiceSpec(annotations={"name": name}, task=task, replicated={"replicas": 1})


def _stack(name, size, node="n1"):
    request = DeployStackRequest(name=name, services=[_service(f"{name}_{number}", node) for number in range(size)])
    request.networks.add(annotations={"name": f"{name}_default"})
    for spec in request.services:
        spec.task.networks.add(target=f"{name}_default")
    return request


def _site(name, node):
    """Return a stack with a route, a config, and a volume whose backups, also the first, are not due soon."""
    request = _stack(name, _SERVICES_OF_A_SITE, node)
    request.configs.add(annotations={"name": f"{name}_settings"}, data=b"x")
    web, database = request.services[:2]
    web.routes.add(hosts=[f"{name}.localhost"], port=80)
    web.task.container.configs.add(config_name=f"{name}_settings", target={"name": "/settings"})
    database.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=f"{name}_data", target="/data")
    database.backups.add(path="/data", policy={"schedule": "@daily", "consistency": "CONSISTENCY_PAUSE"})
    return request


def _asking(method, **fields):
    return lambda story: story.manager.ask(method, **fields)


async def _update(name, story, **fields):
    service = story.manager.state.named(SERVICE, name)
    spec = copy_of(service.spec)
    spec.MergeFrom(ServiceSpec(**fields))
    await story.manager.ask("UpdateService", id=service.id, version=service.meta.version, spec=spec)


async def _crash(name, story):
    view, node = story.manager.state, story.nodes["n1"]
    (task_id,) = view.tasks_of_service(view.named(SERVICE, name).id)
    who = await story.manager.caller(node.identity.credentials.certificate_pem)
    report = {"task_id": task_id, "status": {"state": TASK_STATE_FAILED}}
    await story.manager.ask("UpdateTaskStatus", who, session_id=node._latest.session_id, reports=[report])


_NEW_VARIABLE = {"container": {"env": ["A=1"]}}
CHANGES = {
    "rest": lambda _: asyncio.sleep(0),
    "create a config": _asking("CreateConfig", spec={"annotations": {"name": "new"}, "data": b"x"}),
    "remove a config": _asking("RemoveConfig", id="new"),
    "create a secret": _asking("CreateSecret", spec={"annotations": {"name": "new"}, "data": b"x"}),
    "create a service": _asking("CreateService", spec=_service("new")),
    "scale a service": partial(_update, "new", replicated={"replicas": 2}),
    "update a service": partial(_update, "own_1", task=_NEW_VARIABLE),
    "remove a service": _asking("RemoveService", id="new"),
    "report a crash": partial(_crash, "own_2"),
    "deploy a stack": _asking("DeployStack", request=_stack("small", 3)),
    "remove a stack": _asking("RemoveStack", id="small"),
    "update a routed service": partial(_update, "own_0", task=_NEW_VARIABLE),
    "add a route": partial(_update, "own_0", routes=[{"hosts": ["new.localhost"], "port": 80}]),
}


async def _count(story, change):
    """Return the calls of each of our functions in one window, with those that it makes of built-in ones."""
    window = asyncio.create_task(asyncio.sleep(WINDOW_S))
    with cProfile.Profile() as profile:
        await change(story)
        await window
    calls = Counter()
    for entry in profile.getstats():
        if "/swarm_" in str(entry.code):
            built_in = sum(inner.callcount for inner in entry.calls or () if isinstance(inner.code, str))
            calls[f"{entry.code.co_filename}:{entry.code.co_firstlineno}"] += entry.callcount + built_in
    return calls


async def _grow(story, services):
    manager = story.manager
    while len(manager.state.services) < services:
        await manager.ask("DeployStack", request=_site(f"site{len(manager.state.stacks)}", "n2"))
    await asyncio.sleep(WINDOW_S)
    view = manager.state
    assert sum(task.status.state == TASK_STATE_RUNNING for task in view.tasks.values()) == services
    assert len(view.backup_series) == len(view.certificates) == len(view.stacks)


async def _count_all(folder, outside, services):
    async with asyncio.TaskGroup() as group:
        story = Story(folder, outside, group)
        await story.begin()
        await story.manager.ask("DeployStack", request=_site("own", "n1"))
        await _grow(story, services)
        await _warm_up(story)
        await asyncio.sleep(WINDOW_S - time.time() % WINDOW_S + 12.3)  # no timer is at the edge of a window
        counted = {name: await _count(story, change) for name, change in CHANGES.items()}
        story.end()
    return counted


async def _warm_up(story):
    """Have the indexes built that only removals ask for."""
    await story.manager.ask("DeployStack", request=_stack("first", 1))
    await story.manager.ask("RemoveStack", id="first")
    for name in ("create a config", "remove a config"):
        await CHANGES[name](story)


def calls_with(services, folder):
    """Return the calls in the window that each change begins, in a cluster of so many services."""
    with virtual_time() as runner, Outside().in_place() as outside:
        return runner.run(_count_all(folder, outside, services))
