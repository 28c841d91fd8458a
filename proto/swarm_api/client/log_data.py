"""A line of a log as plain data, for the JSON of the command line and of the HTTP API."""

from typing import Any

from swarm_api.client.log_merge import LogLine
from swarm_api.routing._requests import request_fields


def line_data(line: LogLine, *, has_details: bool) -> dict[str, Any]:
    """Return the line's fields. `has_details` says that its text begins with the log driver's attributes."""
    source, text = line.source, line.text.decode(errors="replace")
    data: dict[str, Any] = {
        "at": line.at.decode(),
        "service": source.service,
        "slot": source.slot,
        "task": source.id,
        "node": source.node,
        "stream": "stderr" if line.is_stderr else "stdout",
    }
    if has_details:
        attributes, _, text = text.partition(" ")
        data["details"] = dict(one.partition("=")[::2] for one in attributes.split(",") if one)
    if source.id == f"{source.node_id}/proxy":
        data |= request_fields(text)
    return {**data, "text": text}
