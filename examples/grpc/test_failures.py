"""A deploy through the loss of the leader and of a node."""

import time
from pathlib import Path

from swarm_api.client import Client
from swarm_api.objects_pb2 import REACHABILITY_REACHABLE
from swarm_api.project import deploy, load
from swarm_api.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY, TASK_STATE_RUNNING

COMPOSE = str(Path(__file__).with_name("compose.yaml"))


def deploy_shop(client):
    response = deploy(client, load([COMPOSE]), stack="shop")
    client.wait_converged(["shop_web"], since_version=response.version, timeout_s=60)


def nodes_of_tasks(client):
    tasks = client.tasks.list()
    return [task.node_id for task in tasks if task.desired_state == task.status.state == TASK_STATE_RUNNING]


def wait_until(holds):
    deadline = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < deadline
        time.sleep(0.2)


def test_a_deploy_needs_no_particular_manager(cluster):
    with Client.connect(token=cluster.token, budget_s=30) as client:
        first = cluster.order("kill-manager leader")
        deploy_shop(client)
        assert client.info().leader_id != client.nodes.get(first).id

        cluster.order(f"start {first}")
        wait_until(lambda: all(manager.reachability == REACHABILITY_REACHABLE for manager in client.info().managers))
        cluster.order("kill-manager leader")  # the quorum now needs the manager that has returned
        client.stacks.remove("shop")


def test_the_tasks_of_a_lost_node_move(cluster):
    with Client.connect(token=cluster.token, budget_s=30) as client:
        deploy_shop(client)
        lost = client.nodes.get(nodes_of_tasks(client)[0])

        cluster.order(f"kill {lost.description.hostname}")
        wait_until(lambda: client.nodes.get(lost.id).status.state == NODE_STATE_DOWN)
        wait_until(lambda: len(set(nodes_of_tasks(client)) - {lost.id}) == 2)

        cluster.order(f"start {lost.description.hostname}")
        wait_until(lambda: client.nodes.get(lost.id).status.state == NODE_STATE_READY)
