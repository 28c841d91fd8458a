"""Completes the request of a client of 0.7, which offers no volume for most single files."""

from collections.abc import Iterator

from swarm_api.control_pb2 import DeployStackRequest, SentFolder
from swarm_api.naming import STACK_LABEL
from swarm_api.spec.archives import references_to, split
from swarm_api.types_pb2 import ConfigReference, Mount

from swarm_manager.core.project_files.deployed import DeployedStack
from swarm_manager.core.project_files.stored_files import Targets, read_files
from swarm_manager.core.state.objects import copy_of


def with_missing_offers(request: DeployStackRequest, stack: DeployedStack) -> tuple[DeployStackRequest, list[str]]:
    """Return the request with an offer for each file that has a volume, and a note for each."""
    missing = list(_copies_over_volumes(request, stack))
    if not missing:
        return request, []
    completed, notes = copy_of(request), []
    sent = {config.annotations.name: config for config in request.configs}
    described = {folder.name: folder for folder in completed.sent_folders}
    for service, copies, had in missing:
        name, target = stack.folder_of(had), had.target
        files = read_files(copies, target, sent)
        if files is None or files.entries[""].is_folder:
            continue
        parts = list(split(files.archive(), request.name))
        completed.configs.extend(part for part in parts if sent.setdefault(part.annotations.name, part) is part)
        mount = Mount(type=Mount.TYPE_VOLUME, project_folder=name, target=target, volume_no_copy=True)
        mount.read_only, mount.volume_subpath = had.read_only, had.volume_subpath
        mount.volume_labels[STACK_LABEL] = request.name
        offer = completed.folder_mounts.add(service=service, mount=mount, replaced=[target])
        offer.files.extend(references_to((part.annotations.name for part in parts), target))
        if name not in described and name in stack.mounted and (deployed := stack.files(name)) is not None:
            described[name] = completed.sent_folders.add(name=name)
            described[name].listing.checkout.path = deployed.facts.path
        place = SentFolder.Place(service=service, target=target)
        if name in described and place not in described[name].places:
            described[name].places.append(place)
        notes.append(
            f"At {target}, service {service} keeps its file as it is mounted; to make it a read-only copy, add ':ro' "
            "and deploy with swarm-cli 0.8."
        )
    return completed, notes


def _copies_over_volumes(
    request: DeployStackRequest, stack: DeployedStack
) -> Iterator[tuple[str, list[ConfigReference], Mount]]:
    """Yield each service, its new copies and its deployed mount, where the same file would become a copy."""
    offers = request.folder_mounts
    offered = {(offer.service, target) for offer in offers for target in (offer.mount.target, *offer.replaced)}
    for spec in request.services:
        service, new = spec.annotations.name, Targets(spec.task.container)
        for had in stack.service(service).latest.mounts.values():
            if not had.volume_subpath or had.target in new.mounts or (service, had.target) in offered:
                continue
            name, copies = stack.folder_of(had), new.copies_at(had.target)
            if name and any(file.archive_part or file.config_name == name for file in copies):
                yield service, copies, had
