"""Asks nodes what takes room in their engines."""

import asyncio
from collections.abc import Mapping

from google.protobuf.message import Message
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images_pb2 import MeasureStorageRequest, NodeStorage

from swarm_manager.control.permitted import may_change, sees
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node, why_lost
from swarm_manager.relay import image_sources as sources
from swarm_manager.rpc.authorization import grants

_TIMEOUT_S = 300.0  # an engine walks through all files


def permitted_measurements(view: View, request: MeasureStorageRequest) -> dict[str, MeasureStorageRequest]:
    """Return what to ask each node, by its id: the part of the request that the caller may know."""
    may_see = sees(view)
    may_update = may_change(view)
    sees_all_images = grants(view).may_all("get", "service")
    task_ids = set(request.task_ids)
    questions = {}
    for node in view.nodes.values():
        tasks = view.tasks_on_node(node.id).values()
        question = MeasureStorageRequest(
            images=request.images and sees_all_images and may_see(node),
            build_cache=request.build_cache and may_update(node),  # it quotes the commands of everyone's builds
            task_ids=[task.id for task in tasks if task.id in task_ids and may_see(task)],
        )
        if question.ListFields():
            questions[node.id] = question
    return questions


async def ask_nodes(view: View, nodes: NodeCalls, rpc: str, questions: Mapping[str, Message]) -> list[NodeStorage]:
    """Return each node's answer to its question, or why it has none."""
    turns = asyncio.Semaphore(sources.ASKED_AT_ONCE)

    async def ask(node_id: str) -> NodeStorage:
        if reason := why_lost(view, node_id):
            return NodeStorage(node_id=node_id, problem=str(reason))
        try:
            async with turns:
                answer = await ask_node(nodes, node_id, rpc, questions[node_id], NodeStorage, _TIMEOUT_S)
        except sources.NODE_ERRORS as error:
            answer = NodeStorage(problem=str(error)[:MAX_PROBLEM_LENGTH] or sources.NO_ANSWER)
        answer.node_id = node_id
        return answer

    return await asyncio.gather(*map(ask, questions))
