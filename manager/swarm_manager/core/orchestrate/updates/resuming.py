"""Lets a paused update go on."""

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.states import is_wanted

from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import PAUSED, ROLLING_BACK


def resume(status: UpdateStatus, message: str, at: Timestamp) -> None:
    """Let a paused update or rollback go on. Earlier failures do not pause it again."""
    status.state = status.STATE_ROLLBACK_STARTED if status.state in ROLLING_BACK else status.STATE_UPDATING
    status.resumed_at.CopyFrom(at)
    status.failed = False
    status.message = message
    status.ClearField("resumes_with_image_of")
    status.ClearField("stays_paused")


def can_retry(view: View, service: Service) -> bool:
    """Say whether the update has failed, and left no slot dead: a resume would pass over that, and risk the next."""
    if not service.update_status.failed or service.update_status.state not in PAUSED:
        return False
    return all(is_live(task) for task in view.tasks_of_service(service.id).values() if is_wanted(task))
