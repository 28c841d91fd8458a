"""The values of templates, as a task's node is going to have them."""

from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Node, Task
from swarm_api.spec.templates import Values, values_of


def values_on(task: Task, node: Node) -> Values:
    """Return the values with the accepted host name."""
    values = values_of(task, node.id, node.description)
    accepted = machine_hostname(node)
    if accepted == node.description.hostname:
        return values
    return Values({**values.fields, ".Node.Hostname": accepted}, values.labels)
