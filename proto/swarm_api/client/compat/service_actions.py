"""ChangeServices, with one commit for each service, and the filter by mode in a cluster of version 0.2."""

from typing import Any

from swarm_api.client.errors import InvalidRequestError, NotFoundError
from swarm_api.control_pb2 import ChangeServicesRequest, ChangeServicesResponse, Filter, ListServicesResponse
from swarm_api.spec.modes import mode_of
from swarm_api.spec.service_actions import ActionError, UnknownServiceError, plan_action


def change_services(services: Any, request: ChangeServicesRequest) -> ChangeServicesResponse:
    """Do what the request asks through `services`, a `resources.Services`."""
    if request.stack:
        candidates = services.of_stack(request.stack)
    else:
        candidates = [services.get(target.service) for target in request.targets]
    try:
        steps, response = plan_action(request, candidates)
    except UnknownServiceError as error:
        raise NotFoundError(str(error)) from None
    except ActionError as error:
        raise InvalidRequestError(str(error)) from None
    grace_s = request.stop_grace_period.seconds if request.HasField("stop_grace_period") else None
    for service, spec in steps:
        if spec is None:
            services.restart(service.id, grace_s=grace_s)
        else:
            services.update(service, spec, grace_s=grace_s)
    return response


def list_by_mode(services: Any, wanted: Filter) -> ListServicesResponse:
    """List through `services` without the filter's modes, and apply those here."""
    others = Filter()
    others.CopyFrom(wanted)
    others.ClearField("modes")
    listed = services.list_with_progress(others)
    kept = (service for service in listed.services if mode_of(service.spec) in wanted.modes)
    return ListServicesResponse(services=kept, progress=listed.progress, version=listed.version)
