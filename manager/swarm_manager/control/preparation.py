"""Steps that complete a request before it is decided, with facts that only nodes or registries have.

A decision is a function of a snapshot and cannot wait, so whatever takes time happens here, outside the write's turn.
The steps edit a copy.  `write` still gets the request as it came: a repetition must have the same fingerprint, whatever
the nodes answer the second time.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, Protocol, TypeVar, runtime_checkable

from swarm_api.control_pb2 import CreateServiceRequest, DeployStackRequest, MoveVolumesRequest, UpdateServiceRequest
from swarm_api.objects_pb2 import SeenImages
from swarm_api.types_pb2 import FoundData, Platform

from swarm_manager.control.resource import ResourceServicer
from swarm_manager.core.mounts.findings import MountTerms, Survey
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.interface import Store

R = TypeVar("R", DeployStackRequest, CreateServiceRequest, UpdateServiceRequest, MoveVolumesRequest)


@dataclass(slots=True)
class Prepared(Generic[R]):
    """A copy of a request, and what the steps have found out for it."""

    request: R
    warnings: list[str] = field(default_factory=list)  # for the reply
    notes: list[str] = field(default_factory=list)  # for the reply to a deploy
    are_images_pending: bool = False  # the request is not decided; its caller repeats it
    seen_images: dict[str, SeenImages] = field(default_factory=dict)  # by the service's name
    image_platforms: dict[str, list[Platform]] = field(default_factory=dict)  # of new images, by the service's name
    missing_images: list[str] = field(default_factory=list)  # names of services, for the reply
    lacking_images: list[str] = field(default_factory=list)  # names of services whose new image is nowhere
    mount_survey: Survey | None = None  # what the nodes have of the folders and volumes that it mounts
    surveyed: View | None = None  # the state before they were asked
    found_data: dict[tuple[str, str], FoundData] = field(default_factory=dict)  # for a move; by node id and name

    def mount_terms(self) -> MountTerms:
        """Return what the admission needs of these facts."""
        return MountTerms(self.mount_survey, self.surveyed)


#: Edits the request or adds findings; raises ManagerError to refuse.  Neither the specs nor the caller's permission
#: for their names have been checked yet, and the decision may see a later state.
Step = Callable[[View, Prepared[Any]], Awaitable[None]]


@runtime_checkable
class RollbackPreviewer(Protocol):
    """A step that has something to say about a rollback too."""

    async def preview_rollback(self, view: View, prepared: Prepared[DeployStackRequest]) -> None:
        """Add warnings for a request that restores an earlier revision."""


@runtime_checkable
class FolderSurveyor(Protocol):
    """A step that can also look for folders on behalf of a scale, which has no specs."""

    async def survey_folders(self, view: View, paths: Collection[str]) -> Survey:
        """Return what the nodes have at these paths."""


class PreparingServicer(ResourceServicer):
    """A servicer with requests that need such facts."""

    def __init__(self, store: Store, steps: Sequence[Step] = ()) -> None:
        super().__init__(store)
        self._steps = steps

    async def _prepare(self, request: R) -> Prepared[R]:
        """Run the steps in order, unless the request has been committed before and only needs its first reply."""
        prepared = Prepared(copy_of(request))
        is_dry_run = isinstance(request, DeployStackRequest) and request.dry_run
        if is_dry_run or self._store.snapshot.requests.get(request.request_id) is None:
            for step in self._steps:
                await step(self._store.snapshot, prepared)
                if prepared.are_images_pending:
                    break
        return prepared
