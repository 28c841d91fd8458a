"""Limits for what workers report: every manager stores it, and people read it."""

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from swarm_api.addresses import is_ip
from swarm_api.dispatcher_pb2 import UpdateTaskStatusRequest
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.spec.validation import problems

from swarm_manager.errors import BadRequestError

MAX_TEXT_LENGTH = 4096  # of an error or a health check's output; Docker keeps as much of the latter
MAX_STATUS_BYTES = 128 * 1024  # of a task; its texts alone stay below


def refuse_description(description: NodeDescription, address: str) -> None:
    """Raise BadRequestError when no node can be described so, or have this address."""
    found = problems(description)
    if address and not is_ip(address) and problems(NodeDescription(hostname=address)):
        found.append(f"{address[:40]!r} is not an address of a node; use an IP address or a host name.")
    if found:
        raise BadRequestError(" ".join(found))


def shorten_reports(request: UpdateTaskStatusRequest) -> None:
    """Cut reports to what the state can keep of each task: they count even if their node says too much."""
    shorten_texts(request)
    for report in request.reports:
        if report.ByteSize() > MAX_STATUS_BYTES:
            report.DiscardUnknownFields()  # those of a later version are kept otherwise
            report.status.ClearField("host_ports")
            del report.status.data[1:]  # the node reports the others when this one is judged


def shorten_texts(message: Message) -> None:
    """Cut the texts in a message and its parts: a report counts even if its error is long."""
    for field, value in message.ListFields():
        if field.message_type is not None and not field.message_type.GetOptions().map_entry:
            for part in value if field.is_repeated else (value,):
                shorten_texts(part)
        elif field.type == FieldDescriptor.TYPE_STRING and not field.is_repeated and len(value) > MAX_TEXT_LENGTH:
            setattr(message, field.name, f"{value[:MAX_TEXT_LENGTH]}...")
