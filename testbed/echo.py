"""An application to put behind routes.

It answers with JSON: service, task, node, version, method, path, headers, and the bytes of the body.
`?ms=500` delays the answer, and `?status=503` sets its status.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

IMAGE = "rnn-worker:1"
PORT = 3000
HEALTHCHECK = {
    "test": ["CMD", "busybox", "wget", "-qO", "/dev/null", f"http://127.0.0.1:{PORT}/"],
    "interval": "1s",
    "timeout": "30s",
    "retries": 60,
}


def echo(*routes: str | dict[str, Any], version: str = "1", **keys: Any) -> dict[str, Any]:
    """Return a service of a compose file with these `x-routes` and further keys."""
    names = {"SERVICE": "{{.Service.Name}}", "TASK": "{{.Task.ID}}", "NODE": "{{.Node.Hostname}}"}
    service: dict[str, Any] = {
        "image": IMAGE,
        "command": ["node", "-e", Path(__file__).with_suffix(".js").read_text()],
        "environment": names | {"VERSION": version},
        "expose": [PORT],
    }
    if routes:
        service["x-routes"] = list(routes)
    return service | keys
