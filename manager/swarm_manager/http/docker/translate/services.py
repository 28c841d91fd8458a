"""Services and tasks as Swarm mode shows them."""

from collections.abc import Mapping

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.ids import hex_id
from swarm_api.objects_pb2 import Network, NetworkAttachment, Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.spec.task_template import container_fields
from swarm_api.states import shown_exit_code
from swarm_api.text.enums import label
from swarm_api.types_pb2 import TaskState

from swarm_manager.core.orchestrate.specs.spec_changes import host_ports_of
from swarm_manager.core.releases import container_ports
from swarm_manager.core.state.objects import is_live, is_withheld
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.service_spec import ENDPOINT_SPEC, PORT, SERVICE_SPEC, TASK_SPEC
from swarm_manager.http.docker.translate.swarm_objects import meta_json
from swarm_manager.http.docker.translate.tables import NAME_AND_LABELS, show
from swarm_manager.http.docker.translate.times import format_time

Networks = Mapping[str, Network]  # by id; it lacks those that the caller may not see


def service_json(service: Service, networks: Networks) -> Json:
    """Return a service."""
    shown = meta_json(service)
    shown["Spec"] = show(SERVICE_SPEC, service.spec)
    if service.HasField("previous_spec"):
        shown["PreviousSpec"] = show(SERVICE_SPEC, service.previous_spec)
    shown["Endpoint"] = {
        "Spec": show(ENDPOINT_SPEC, service.spec.endpoint),
        "Ports": [show(PORT, port) for port in service.endpoint.ports],
        "VirtualIPs": [
            {
                "NetworkID": vip.network_id,
                "Addr": _with_prefix(vip.address, networks.get(vip.network_id, Network()).subnet),
            }
            for vip in service.endpoint.virtual_ips
        ],
    }
    if service.update_status.state and not _is_update_superseded(service):
        shown["UpdateStatus"] = _update_json(service.update_status)
    if is_job(service.spec):
        shown["JobStatus"] = {"JobIteration": {"Index": service.job_iteration.index}}
    return shown


def status_json(service: Service, progress: ServiceProgress) -> Json:
    """Return the `ServiceStatus` of a listing."""
    is_global_job = service.spec.HasField("global_job")  # clients add its completed tasks to the desired ones
    desired = max(0, progress.wanted - progress.completed) if is_global_job else progress.wanted
    return {"RunningTasks": progress.running, "DesiredTasks": desired, "CompletedTasks": progress.completed}


def task_json(task: Task, networks: Networks) -> Json:
    """Return a task."""
    # In Swarm mode only a healthy task is running, and proxies choose their targets by that.
    is_unready = task.status.unready or (is_live(task) and is_withheld(task))
    state = TaskState.TASK_STATE_STARTING if is_unready else task.status.state
    status: Json = {
        "Timestamp": format_time(task.status.timestamp),
        "State": label(TaskState, state),
        "Message": task.status.message,
        "PortStatus": {"Ports": [show(PORT, port) for port in task.status.host_ports]},
    }
    if task.status.err:
        status["Err"] = task.status.err
    if (container := task.status.container).container_id:
        status["ContainerStatus"] = {
            "ContainerID": hex_id(task.id),
            "PID": container.pid,
            "ExitCode": shown_exit_code(task.status),
        }
    optional = {
        "Slot": task.slot - 1 if task.of_job and task.slot else task.slot,  # Docker counts a job's slots from 0
        "NodeID": task.node_id,
        "JobIteration": (task.of_job or task.job_iteration.index) and {"Index": task.job_iteration.index},
        "NetworksAttachments": [_attachment_json(attachment, networks) for attachment in task.networks],
    }
    return meta_json(task) | {
        "Labels": {},
        "Spec": show(TASK_SPEC, task.spec),
        "ServiceID": task.service_id,
        "Status": status,
        "DesiredState": label(TaskState, task.desired_state),
        **{name: value for name, value in optional.items() if value},
    }


def is_up_to_date(task: Task, service: Service) -> bool:
    """Return whether a task has the container that its service asks for. The CLI's progress bars count these."""
    if task.spec_version == service.spec_version:
        return True
    has_ports = container_ports(task.endpoint.spec.ports) == host_ports_of(service.spec)
    return has_ports and container_fields(task.spec) == container_fields(service.spec.task)


def _is_update_superseded(service: Service) -> bool:
    """Return whether the spec changed after the update ended. The CLI would take that end for the change's."""
    status = service.update_status
    if status.state not in (UpdateStatus.STATE_COMPLETED, UpdateStatus.STATE_ROLLBACK_COMPLETED):
        return False
    return any(past.replaced_at.ToNanoseconds() > status.completed_at.ToNanoseconds() for past in service.history[:1])


def _update_json(status: UpdateStatus) -> Json:
    state = "paused" if status.state == UpdateStatus.STATE_CANARY else label(UpdateStatus.State, status.state)
    shown = {
        "State": state,
        "StartedAt": format_time(status.started_at),
        "Message": status.blocked_by or status.message,
    }
    if status.HasField("completed_at"):
        shown["CompletedAt"] = format_time(status.completed_at)
    return shown


def _attachment_json(attachment: NetworkAttachment, networks: Networks) -> Json:
    network = networks.get(attachment.network_id) or Network(id=attachment.network_id)
    spec, driver = network.spec, {"Name": network.spec.driver or "overlay"}
    flags = {"Ingress": spec.ingress, "Internal": spec.internal, "Attachable": spec.attachable}
    pairs = ((attachment.address, network.subnet), (attachment.ipv6_address, network.ipv6_subnet))
    return {
        "Network": {
            **meta_json(network),
            "Spec": show(NAME_AND_LABELS, spec) | flags | {"DriverConfiguration": driver, "Scope": "swarm"},
            "DriverState": driver,
            "IPAMOptions": {"Configs": [{"Subnet": subnet} for _, subnet in pairs if subnet]},
        },
        "Addresses": [_with_prefix(address, subnet) for address, subnet in pairs if address],
    }


def _with_prefix(address: str, subnet: str) -> str:
    whole = "128" if ":" in address else "32"
    return f"{address}/{subnet.partition('/')[2] or whole}"
