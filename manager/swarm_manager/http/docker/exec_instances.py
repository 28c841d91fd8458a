"""The exec instances of this manager: commands between the requests that create, start and inspect them."""

import secrets
from dataclasses import dataclass, field

from swarm_api.containers_pb2 import ExecStart

from swarm_manager.http.docker.errors import no_such
from swarm_manager.http.docker.processes import Inputs, OutputForm
from swarm_manager.rpc.auth import Caller

MAX_KEPT, _MAX_KEPT_BYTES = 1000, 8 * 2**20  # of each caller's instances that do not run


@dataclass(slots=True)
class ExecInstance:
    """A command, and what has become of it."""

    container_id: str
    start: ExecStart
    form: OutputForm
    inputs: Inputs = field(default_factory=Inputs)
    was_started: bool = False
    is_running: bool = False
    exit_code: int | None = None


class ExecInstances:
    """Each caller has its own, because a command may hold a password. The oldest are forgotten."""

    def __init__(self) -> None:
        self._by_caller: dict[str, dict[str, ExecInstance]] = {}

    def add(self, caller: Caller, instance: ExecInstance) -> str:
        """Keep an instance, and return its id."""
        own = self._by_caller.setdefault(caller.id, {})
        new_id = secrets.token_hex(32)
        instance.start.event_id = new_id
        own[new_id] = instance
        size = 0
        for count, exec_id in enumerate([exec_id for exec_id in reversed(own) if not own[exec_id].is_running]):
            size += own[exec_id].start.ByteSize()
            if count >= MAX_KEPT or size > _MAX_KEPT_BYTES:
                del own[exec_id]
        return new_id

    def find(self, caller: Caller, exec_id: str) -> ExecInstance:
        """Return an instance of the caller."""
        if (instance := self._by_caller.get(caller.id, {}).get(exec_id)) is None:
            raise no_such("exec instance", exec_id)
        return instance

    def finish(self, caller: Caller, exec_id: str) -> None:
        """Note the end of a command. It becomes the newest, because its exit code is asked for next."""
        own = self._by_caller[caller.id]
        own[exec_id] = instance = own.pop(exec_id)
        instance.is_running, instance.inputs = False, Inputs()
