"""The values of templates, as a task's node is going to have them."""

from swarm_api.node_claims import machine_hostname
from swarm_api.objects_pb2 import Node, Task
from swarm_api.releases import Release, node_version
from swarm_api.spec.templates import Values, values_of


def values_on(task: Task, node: Node) -> Values:
    """Return the values with the accepted host name. A worker before 0.4 uses its machine's present one."""
    values = values_of(task, node.id, node.description)
    accepted = machine_hostname(node)
    if accepted == node.description.hostname or Release.of(node_version(node)) < Release(0, 4):
        return values
    return Values({**values.fields, ".Node.Hostname": accepted}, values.labels)
