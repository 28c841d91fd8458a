"""The Python client: `from swarm_api.client import Client, ClientError`.

Imports the other packages of swarm_api, except compose.
"""

from importlib import import_module
from typing import TYPE_CHECKING

__all__ = [
    "AccessError",
    "AlreadyExistsError",
    "CertificateRefusedError",
    "Client",
    "ClientError",
    "ConflictError",
    "Convergence",
    "DeniedError",
    "FullError",
    "InvalidRequestError",
    "LogOptions",
    "LogSelection",
    "NoManagerError",
    "NotAManagerError",
    "NotConvergedError",
    "NotFoundError",
    "OutcomeUnknownError",
    "OutdatedError",
    "PreconditionError",
    "RequestError",
    "StreamBrokenError",
    "TasksFailedError",
    "UpdateStoppedError",
    "Watch",
    "replicated",
]

if TYPE_CHECKING:
    from swarm_api.client.client import Client, Convergence, LogOptions, LogSelection, Watch, replicated
    from swarm_api.client.errors import (
        AccessError,
        AlreadyExistsError,
        CertificateRefusedError,
        ClientError,
        ConflictError,
        DeniedError,
        FullError,
        InvalidRequestError,
        NoManagerError,
        NotAManagerError,
        NotConvergedError,
        NotFoundError,
        OutcomeUnknownError,
        OutdatedError,
        PreconditionError,
        RequestError,
        StreamBrokenError,
        TasksFailedError,
        UpdateStoppedError,
    )
else:

    def __getattr__(name):
        """Import a name on first use: the daemons and `swarm-cli --help` need only parts of this package."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(".errors" if name.endswith("Error") else ".client", __name__), name)
