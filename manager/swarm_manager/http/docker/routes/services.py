"""Swarm mode's services."""

from http import HTTPStatus

from swarm_api.control_pb2 import (
    CreateServiceRequest,
    ListRequest,
    RemoveRequest,
    UpdateServiceRequest,
)
from swarm_api.ids import new_id, short_id
from swarm_api.objects_pb2 import Service

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import Response, empty_answer, json_answer, list_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.flat_binds import refuse_flat_binds
from swarm_manager.http.docker.mount_consent import CONSENT_LABEL, naming_consent_label, take_consent
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.service_logins import read_login
from swarm_manager.http.docker.swarm_lookups import (
    based_on,
    conflicts_out_of_sequence,
    find_service,
    is_listed,
    visible_networks,
)
from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.service_spec import read_service_spec, with_defaults
from swarm_manager.http.docker.translate.services import service_json, status_json

routes = Routes()


@routes.get("/services")
async def list_services(call: Call) -> Response:
    """List the services that pass the filters."""
    filters = call.filters("id", "name", "label", "mode", "runtime")
    found, networks = await call.ask(CONTROL.ListServices, ListRequest()), await visible_networks(call)
    listed = []
    async for service in call.in_turns(found.services):
        if is_listed(service) and _passes(service, filters):
            listed.append(shown := service_json(service, networks))
            if call.flag("status"):
                shown["ServiceStatus"] = status_json(service, found.progress[service.id])
    return await list_answer(call, listed)


@routes.get("/services/{id}", differs="A canary shows as a paused update.")
async def inspect_service(call: Call) -> Response:
    """Describe a service."""
    service = await find_service(call, call.path("id"))
    if call.flag("insertDefaults"):
        service.spec.CopyFrom(with_defaults(service.spec))
    shown = service_json(service, await visible_networks(call))
    if call.version < (1, 44) and service.spec.task.networks:  # these versions also have their former place
        shown["Spec"]["Networks"] = shown["Spec"]["TaskTemplate"]["Networks"]
    return json_answer(shown)


@routes.post(
    "/services/create", differs="A login in `X-Registry-Auth` is kept as a secret. No plugins or cluster volumes."
)
async def create_service(call: Call) -> Response:
    """Create a service."""
    spec = read_service_spec(body := await call.body())
    await refuse_flat_binds(call, body)
    spec.annotations.name = spec.annotations.name or f"service-{short_id(new_id())}"
    take_consent(spec)
    login, warnings = read_login(call, spec)
    request = CreateServiceRequest(spec=spec, request_id=new_id(), registry_login=login)
    created = await call.ask(CONTROL.CreateService, request)
    warnings += [*body.warnings(), *created.warnings]
    return json_answer({"ID": created.service.id, "Warnings": warnings}, HTTPStatus.CREATED)


@routes.post(
    "/services/{id}/update",
    differs="Keeps the settings that Docker lacks, such as routes. Sending back the default `FailureAction` does not "
    "count as naming `pause`, nor a restart `Delay` of 5 s as setting one. A job runs again only if its "
    f"containers change. A change that would hide data needs the label `{CONSENT_LABEL}=true`, which is not stored.",
)
async def update_service(call: Call) -> Response:
    """Give a service another spec, or its previous one."""
    body, service = await call.body(), await find_service(call, call.path("id"))
    request = UpdateServiceRequest(id=service.id, version=based_on(call), request_id=new_id())
    match call.text("rollback", "none"):
        case "previous":
            request.rollback, spec, ignored = True, service.spec, []
        case "none":
            spec, ignored = read_service_spec(body, service.spec), body.warnings()
            await refuse_flat_binds(call, body)
            if take_consent(spec):
                request.allow_mount_changes = True
            request.spec.CopyFrom(spec)
        case _:
            raise BadRequestError("The parameter 'rollback' must be previous or none")
    login, warnings = read_login(call, spec)
    if login is not None:
        request.registry_login.CopyFrom(login)
    with conflicts_out_of_sequence(), naming_consent_label():
        updated = await call.ask(CONTROL.UpdateService, request)
    return json_answer({"Warnings": [*warnings, *ignored, *updated.warnings]})


@routes.delete("/services/{id}")
async def remove_service(call: Call) -> Response:
    """Remove a service."""
    service = await find_service(call, call.path("id"))
    await call.ask(CONTROL.RemoveService, RemoveRequest(id=service.id, request_id=new_id()))
    return empty_answer(HTTPStatus.OK)


def _passes(service: Service, filters: Filters) -> bool:
    return (
        filters.begins("id", service.id)
        and filters.begins("name", service.spec.annotations.name)
        and filters.labels(service.spec.annotations.labels)
        and filters.equals("mode", (service.spec.WhichOneof("mode") or "replicated").replace("_", "-"))
        and filters.equals("runtime", "container")
    )
