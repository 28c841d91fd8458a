"""Swarm mode's secrets and configs."""

from collections.abc import Iterable
from http import HTTPStatus
from typing import TypeVar

from swarm_api.control_pb2 import (
    CreateConfigRequest,
    CreateSecretRequest,
    GetRequest,
    ListRequest,
    RemoveRequest,
    UpdateConfigRequest,
    UpdateSecretRequest,
)
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Config, Secret
from swarm_api.specs_pb2 import ConfigSpec, SecretSpec

from swarm_manager.http.docker.answers import Response, empty_answer, json_answer, list_answer
from swarm_manager.http.docker.call import Call, not_found_as
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.swarm_lookups import OUT_OF_SEQUENCE, based_on
from swarm_manager.http.docker.translate.swarm_objects import DATA_SPEC, data_json
from swarm_manager.http.docker.translate.tables import read

routes = Routes()

Spec = TypeVar("Spec", SecretSpec, ConfigSpec)

_NEW_DATA = "Also takes new data, which get a new id and replace the tasks that use them."


@routes.get("/secrets")
async def list_secrets(call: Call) -> Response:
    """List the secrets that pass the filters."""
    return await _listing(call, (await call.ask(CONTROL.ListSecrets, ListRequest())).secrets)


@routes.get("/secrets/{id}")
async def inspect_secret(call: Call) -> Response:
    """Describe a secret."""
    return json_answer(data_json(await _find_secret(call)))


@routes.post("/secrets/create", differs="No drivers.")
async def create_secret(call: Call) -> Response:
    """Store a secret."""
    request = CreateSecretRequest(spec=await _read(call, SecretSpec()), request_id=new_id())
    return json_answer({"ID": (await call.ask(CONTROL.CreateSecret, request)).secret.id}, HTTPStatus.CREATED)


@routes.post("/secrets/{id}/update", differs=_NEW_DATA)
async def update_secret(call: Call) -> Response:
    """Change the labels or data of a secret."""
    spec, secret = await _read(call, SecretSpec()), await _find_secret(call)
    _refuse_stale(call, secret)
    await call.ask(CONTROL.UpdateSecret, UpdateSecretRequest(id=secret.id, spec=spec, request_id=new_id()))
    return empty_answer(HTTPStatus.OK)


@routes.delete("/secrets/{id}")
async def remove_secret(call: Call) -> Response:
    """Remove a secret that no service uses."""
    await call.ask(CONTROL.RemoveSecret, RemoveRequest(id=(await _find_secret(call)).id, request_id=new_id()))
    return empty_answer()


async def _find_secret(call: Call) -> Secret:
    with not_found_as(f"secret {call.path('id')} not found"):
        return (await call.ask(CONTROL.GetSecret, GetRequest(id=call.path("id")))).secret


@routes.get("/configs")
async def list_configs(call: Call) -> Response:
    """List the configs that pass the filters."""
    return await _listing(call, (await call.ask(CONTROL.ListConfigs, ListRequest())).configs)


@routes.get("/configs/{id}")
async def inspect_config(call: Call) -> Response:
    """Describe a config."""
    return json_answer(data_json(await _find_config(call)))


@routes.post("/configs/create")
async def create_config(call: Call) -> Response:
    """Store a config."""
    request = CreateConfigRequest(spec=await _read(call, ConfigSpec()), request_id=new_id())
    return json_answer({"ID": (await call.ask(CONTROL.CreateConfig, request)).config.id}, HTTPStatus.CREATED)


@routes.post("/configs/{id}/update", differs=_NEW_DATA)
async def update_config(call: Call) -> Response:
    """Change the labels or data of a config."""
    spec, config = await _read(call, ConfigSpec()), await _find_config(call)
    _refuse_stale(call, config)
    await call.ask(CONTROL.UpdateConfig, UpdateConfigRequest(id=config.id, spec=spec, request_id=new_id()))
    return empty_answer(HTTPStatus.OK)


@routes.delete("/configs/{id}")
async def remove_config(call: Call) -> Response:
    """Remove a config that no service uses."""
    await call.ask(CONTROL.RemoveConfig, RemoveRequest(id=(await _find_config(call)).id, request_id=new_id()))
    return empty_answer()


async def _find_config(call: Call) -> Config:
    with not_found_as(f"config {call.path('id')} not found"):
        return (await call.ask(CONTROL.GetConfig, GetRequest(id=call.path("id")))).config


async def _listing(call: Call, objects: Iterable[Secret | Config]) -> Response:
    filters = call.filters("id", "name", "names", "label")
    return await list_answer(
        call,
        [
            data_json(stored)
            async for stored in call.in_turns(objects)
            if not stored.replaced_by
            and filters.begins("id", stored.id)
            and filters.begins("name", stored.spec.annotations.name)
            and filters.equals("names", stored.spec.annotations.name)
            and filters.labels(stored.spec.annotations.labels)
        ],
    )


async def _read(call: Call, spec: Spec) -> Spec:
    read(DATA_SPEC, body := await call.body(), spec)
    body.refuse_unread("Driver")
    return spec


def _refuse_stale(call: Call, stored: Secret | Config) -> None:
    if based_on(call) != stored.meta.version:
        raise DockerError(HTTPStatus.CONFLICT, OUT_OF_SEQUENCE)
