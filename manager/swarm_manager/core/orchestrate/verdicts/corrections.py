"""The advice for a failed update that has no way back."""

from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.orchestrate.specs.spec_changes import last_usable_spec


def only_correction(service: Service) -> Remedy | None:
    """Return the advice to deploy a correction if the update has failed and a rollback would be refused."""
    update = service.update_status
    if update.state != UpdateStatus.STATE_PAUSED or not update.failed or last_usable_spec(service) is not None:
        return None
    return Remedy(action="Deploy a corrected version; no earlier one worked.", cli="deploy a corrected version")
