"""What the state remembers about the images of services: their notes, and which images each has been offered."""

from collections.abc import Container, Iterable, Mapping, Sequence
from contextlib import suppress

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.images.image_names import listed_name, pinned_digest
from swarm_api.images.notes import (
    NOTE_LABEL,
    RENEWED_LABEL,
    down_note_spec,
    is_down_note,
    note_name,
    note_spec,
    noted_digest,
    noted_pin,
)
from swarm_api.kinds import CONFIG, SERVICE, name_of
from swarm_api.namespaces import is_in
from swarm_api.objects_pb2 import Config, SeenImages, Service
from swarm_api.specs_pb2 import ConfigSpec
from swarm_api.types_pb2 import Platform

from swarm_manager.control.data_objects import new_data_object
from swarm_manager.control.image_platforms import record_platforms
from swarm_manager.control.permitted import require
from swarm_manager.control.references import CHANGE_SERVICES, refuse_in_use, users_of
from swarm_manager.core.releases import revisions_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import ManagerError
from swarm_manager.store.change_sets import ChangeSetBuilder


def note_of(view: View, service: str) -> Config | None:
    """The note of the latest build or pull for a service."""
    config = view.named(CONFIG, note_name(service))
    return config if noted_pin(config) else None


def note_sharers(request: DeployStackRequest) -> list[str]:
    """Return the services for which an image's name stands for one image, as a tag does on a single machine."""
    names = [*(spec.annotations.name for spec in request.services), *request.keep_services]
    return [name for name in names if request.as_compose and is_in(request.name, name)]


def shared_notes(view: View, sharers: Iterable[str]) -> dict[str, Config]:
    """Return, for each image, the note of its latest build or pull for one of the sharers."""
    notes = filter(None, (note_of(view, name) for name in sharers))
    latest: dict[str, Config] = {}
    for note in notes:
        image = noted_pin(note).rpartition("@")[0]
        if _is_offer(note, image) and RENEWED_LABEL not in note.spec.annotations.labels:
            latest[image] = max(latest.get(image, note), note, key=_version)
    return latest


def latest_digest(view: View, service: str, image: str, shared: Mapping[str, Config]) -> str:
    """Return the image's digest in the service's note, or in a later one of the `shared_notes`."""
    notes = filter(None, [note_of(view, service), shared.get(image)])
    return noted_digest(max((note for note in notes if _is_offer(note, image)), key=_version, default=None), image)


def services_by_image(view: View) -> dict[str, set[str]]:
    """Return, for each image as nodes list it, the services for which it was built or pulled."""
    services: dict[str, set[str]] = {}
    for note in view.configs.values():
        image = noted_pin(note).rpartition("@")[0]
        if image and _is_offer(note, image):
            services.setdefault(listed_name(image), set()).add(note.spec.annotations.labels[NOTE_LABEL])
    return services


def _is_offer(note: Config, image: str) -> bool:
    return bool(noted_digest(note, image)) and not is_down_note(note)


def _version(note: Config) -> int:
    return note.meta.version.index


def note_pulls(view: View, changes: ChangeSetBuilder, request: DeployStackRequest) -> list[str]:
    """Leave notes of the pulls of a deploy that lacks some of the services that share them. Return whose they are."""
    if not (request.as_compose and request.keep_services):
        return []
    noted = []
    for spec in (spec for spec in request.services if spec.annotations.name in request.pull_once):
        name, container = spec.annotations.name, spec.task.container
        if digest := pinned_digest(container.image, container.image_pin):
            _store_note(view, changes, note_spec(name, container.image, digest))
            noted.append(name)
    return noted


def leave_note(view: View, changes: ChangeSetBuilder, spec: ConfigSpec) -> None:
    """Store a note, which the next deploy takes even if the service was rolled back from that digest."""
    name = spec.annotations.labels[NOTE_LABEL]
    _store_note(view, changes, spec)
    if (service := view.named(SERVICE, name)) is not None and service.seen_images.noted:
        changed = copy_of(service)
        changed.seen_images.noted = ""
        changes.follow(changed)


def _store_note(view: View, changes: ChangeSetBuilder, spec: ConfigSpec) -> None:
    require(view, ["update", "create"], CONFIG.noun, spec.annotations.name)
    if (note := note_of(view, spec.annotations.labels[NOTE_LABEL])) is None:
        created = new_data_object(view, spec)
        changes.create(created)
        changes.notes.add(created.id)
    elif note.spec != spec or _is_overtaken(view, note):
        refuse_in_use(view, note, users_of(view, note.id), CHANGE_SERVICES)
        changes.update(_with_spec(note, spec))
        changes.notes.add(note.id)


def _is_overtaken(view: View, note: Config) -> bool:
    """Say whether a later note has another digest for the image, so that a repeat of this one is news."""
    image = noted_pin(note).rpartition("@")[0]
    later = (other for other in view.configs.values() if other.meta.version.index > note.meta.version.index)
    return any(noted_digest(other, image) not in ("", noted_digest(note, image)) for other in later)


def note_before_down(view: View, changes: ChangeSetBuilder, service: Service, *, with_volumes: bool) -> None:
    """Leave a service's pin for its next deploy, unless a build or a pull has left what that deploy should take."""
    container, note = service.spec.task.container, note_of(view, name_of(service))
    digest = pinned_digest(container.image, container.image_pin)
    if service.spec.task.one_off or not digest:
        return
    spec = down_note_spec(service)
    if note is None:
        if with_volumes and digest in service.seen_images.ids:
            return  # the managers have it under its name, and a project that is gone for good should leave nothing
        with suppress(ManagerError):  # a config of the user's own has the name
            created = new_data_object(view, spec)
            changes.create(created)
            changes.followers.add(created.id)
    elif _is_outdated(note, service) and not users_of(view, note.id):
        changes.follow(_with_spec(note, spec))
    elif not is_down_note(note):
        _renew_note(view, changes, copy_of(service), service)  # an automatic rollback may have left the noted image


def _is_outdated(note: Config, service: Service) -> bool:
    """Say whether a note is of an image that the service had earlier, and not one that was pulled for its next file."""
    image = service.spec.task.container.image
    if noted_digest(note, image):
        return False
    versions = (one.version.index for one in revisions_of(service) if one.spec.task.container.image == image)
    return note.meta.version.index < min(versions)


def record_images(
    view: View,
    changes: ChangeSetBuilder,
    seen: Mapping[str, SeenImages],
    platforms: Mapping[str, Sequence[Platform]],
    noted: Container[str] = (),
) -> None:
    """Add to a decided write what its services have `seen`, by name, and have notes follow the pins that it sets.

    Otherwise `down` and `up` would bring back an image that a rollback or a later pull has replaced.
    `platforms` are those of the services' new images; RefusedError if no node of a service can run its image.
    The write has new notes for the services in `noted`.
    """
    written = (change.object.service for change in changes.change_set.changes if change.object.HasField("service"))
    changed = {name_of(service): service for service in written if not service.pending_delete}
    for name in sorted({*changed, *seen}):
        before = view.named(SERVICE, name) or Service()
        service = changed.get(name) or copy_of(before)
        if name in seen:
            service.seen_images.CopyFrom(seen[name])
        if name not in noted:
            _renew_note(view, changes, service, before)
        if name_of(service):
            record_platforms(view, service, platforms.get(name, ()))
        if name not in changed and before.id and service != before:
            changes.follow(service)


def _renew_note(view: View, changes: ChangeSetBuilder, service: Service, before: Service) -> None:
    container, note = service.spec.task.container, note_of(view, name_of(service))
    digest, noted = pinned_digest(container.image, container.image_pin), noted_digest(note, container.image)
    if note is None or users_of(view, note.id):
        return
    if is_down_note(note):  # the service remembers all of it again
        changes.delete(note)
        changes.followers.add(note.id)
        return
    if not digest or noted in ("", digest):
        return
    if container.image_pin != before.spec.task.container.image_pin or noted == service.seen_images.noted:
        renewed = note_spec(name_of(service), container.image, digest)
        renewed.annotations.labels[RENEWED_LABEL] = "true"
        changes.follow(_with_spec(note, renewed))
        if service.HasField("seen_images"):
            service.seen_images.noted = digest


def _with_spec(note: Config, spec: ConfigSpec) -> Config:
    """A changed copy. Unlike other configs it needs no new version, because no task reads it."""
    changed = copy_of(note)
    changed.spec.CopyFrom(spec)
    return changed
