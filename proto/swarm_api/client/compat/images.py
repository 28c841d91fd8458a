"""Pins, notes and removals of images, with the RPCs of 0.2 and the managers' rules."""

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from typing import Any

from swarm_api import control_pb2 as api
from swarm_api.builds_pb2 import LocateBuildResponse
from swarm_api.client.channel import ManagerConnection, answers_of
from swarm_api.client.errors import (
    DeniedError,
    InvalidRequestError,
    NoManagerError,
    PreconditionError,
    StreamBrokenError,
)
from swarm_api.client.registries import Registries
from swarm_api.ids import new_id
from swarm_api.images import choice
from swarm_api.images.image_names import all_names, listed_name, pinned_name
from swarm_api.images.notes import NOTE_LABEL, note_name, note_spec, noted_digest
from swarm_api.images.removal import plan_removals
from swarm_api.images_pb2 import (
    ImageOnNode,
    ImageRemoval,
    ListImagesRequest,
    NodeImages,
    RemoveImageRequest,
    RemoveImagesRequest,
)
from swarm_api.images_pb2_grpc import ImagesStub
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Config, Node, Service
from swarm_api.releases import Release
from swarm_api.states import has_engine


def call_pinning(connection: ManagerConnection, rpc: str, request: choice.Request) -> Any:
    """Pin the services of a request, send it, and add to the response what a manager would."""
    facts = ClientFacts(connection)
    wishes = list(choice.wishes(request, facts)) if connection.cluster_version() >= Release(0, 2) else []
    built = choice.built_images(wishes)
    choices = [choice.choose(wish, facts, built) for wish in wishes]
    choice.pin_all(wishes, choices)
    if isinstance(request, api.DeployStackRequest):
        del request.builds[:]
    elif isinstance(request, api.UpdateServiceRequest):
        request.refresh_image = False
    response: Any = connection.call(lambda stub: getattr(stub, rpc), request)
    response.warnings.extend(chosen.warning for chosen in choices if chosen.warning)
    for wish, chosen in zip(wishes, choices, strict=True):
        if chosen.is_missing:
            response.missing_images.append(wish.spec.annotations.name)
        if chosen.digest and chosen.seen.noted not in ("", chosen.digest) and not wish.is_dry_run:
            note(connection, wish.spec.annotations.name, chosen.seen.name, chosen.digest)
    return response


def note(connection: ManagerConnection, service: str, image: str, digest: str) -> None:
    """As the RPC NoteImage."""
    name, spec = note_name(service), note_spec(service, image, digest)
    if name in ClientFacts(connection).notes:
        connection.call(
            lambda stub: stub.UpdateConfig, api.UpdateConfigRequest(id=name, spec=spec, request_id=new_id())
        )
    else:
        connection.call(lambda stub: stub.CreateConfig, api.CreateConfigRequest(spec=spec, request_id=new_id()))


def locate_build(connection: ManagerConnection, service: str, image: str) -> LocateBuildResponse:
    """As the RPC LocateBuild."""
    facts = ClientFacts(connection)
    digest = facts.noted(service, image)
    holders = facts.holders(pinned_name(image, digest))
    return LocateBuildResponse(digest=digest, node_id=next((node.id for node in facts.nodes if node.id in holders), ""))


def upload_node(connection: ManagerConnection) -> str:
    """The id of a node that can take an image."""
    return next((node.id for node in ClientFacts(connection).nodes if not node.description.disk.is_full), "")


def remove_images(connection: ManagerConnection, request: RemoveImagesRequest) -> Iterator[ImageRemoval]:
    """As the RPC RemoveImages."""
    nodes = {node.node_id: node for node in _list_images(connection)}
    for removal in plan_removals(request, list(nodes.values()), ClientFacts(connection).notes.values()):
        for node_id, names in removal.names.items():
            outcome = removal.result.nodes.add(name=nodes[node_id].node)
            try:
                for name in names:
                    single = RemoveImageRequest(image=ImageOnNode(node_id=node_id, name=name), force=request.force)
                    connection.call_on(lambda channel: ImagesStub(channel).RemoveImage, single)
            except (PreconditionError, NoManagerError) as error:
                outcome.problem = str(error)
        for config in removal.notes:
            connection.call(lambda stub: stub.RemoveConfig, api.RemoveRequest(id=config.id, request_id=new_id()))
        yield removal.result


def _list_images(connection: ManagerConnection) -> list[NodeImages]:
    return list(answers_of(ImagesStub(connection.current_channel()).ListImages(ListImagesRequest())))


class ClientFacts:
    """`choice.Facts`, as far as the user may list them."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def service(self, name: str) -> Service | None:
        return self._services.get(name)

    def taken_down(self, _: str) -> None:
        """Only later releases note that."""

    def is_from_registry(self, _: str) -> bool:
        return False

    def is_lost(self, _service: str, _image: str, _digest: str) -> bool:
        return False

    def has_started(self, _: Service) -> bool:
        return True

    def noted(self, service: str, image: str) -> str:
        return noted_digest(self.notes.get(note_name(service)), image)

    def copies(self, _: str) -> None:
        """A worker of 0.2 does not find a pushed image by its pin."""

    def is_reported(self, image: str) -> bool:
        name = listed_name(image)
        return any(name in reported.names for node in self.nodes for reported in node.description.images)

    def is_on_nodes(self, image: str) -> bool:
        return self.is_reported(image) or bool(self.holders(image))

    def resolve(self, service: str, image: str) -> choice.Resolved:
        try:
            return choice.Resolved(Registries(self._connection).resolve(service, image))
        except (PreconditionError, StreamBrokenError, DeniedError, InvalidRequestError) as error:
            return choice.Resolved(problem=str(error))

    def holders(self, image: str) -> set[str]:
        name = listed_name(image)
        return {node.node_id for node in self.listed if any(name in all_names(copy) for copy in node.images)}

    @cached_property
    def notes(self) -> dict[str, Config]:
        with suppress(DeniedError):
            request = api.ListRequest(filter=api.Filter(labels={NOTE_LABEL: ""}))
            configs = self._connection.call(lambda stub: stub.ListConfigs, request).configs
            return {name_of(config): config for config in configs}
        return {}

    @cached_property
    def nodes(self) -> list[Node]:
        """Those that work, managers first."""
        with suppress(DeniedError):
            nodes = self._connection.call(lambda stub: stub.ListNodes, api.ListRequest()).nodes
            return sorted(filter(has_engine, nodes), key=lambda node: not node.manager_address)
        return []

    @cached_property
    def _services(self) -> dict[str, Service]:
        services = self._connection.call(lambda stub: stub.ListServices, api.ListRequest()).services
        return {name_of(service): service for service in services if not service.pending_delete}

    @cached_property
    def listed(self) -> list[NodeImages]:
        """The images that the nodes have now."""
        with suppress(DeniedError):
            return _list_images(self._connection)
        return []
