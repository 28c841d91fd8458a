"""Lets a single file of a project keep its deployed form: a read-only copy, or a volume that containers may write."""

from collections.abc import Iterator, Mapping

from swarm_api.control_pb2 import DeployStackRequest, FolderMount, SentFolder
from swarm_api.naming import STACK_LABEL
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._single_files import copy_note, notes_before_finalize, plain_file_offers, without_offers
from swarm_api.spec.archives import references_to, split
from swarm_api.spec.project_folders import folder_of_mount
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.project_files.deployed_folders import files_of, kept_folders, mounted_folders, stack_configs
from swarm_manager.core.project_files.stored_files import copies_at, read_files
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def with_deployed_file_forms(
    view: View, request: DeployStackRequest, latest: Mapping[str, ContainerSpec], findings: Findings
) -> DeployStackRequest:
    """Return the request with an offer for just those single files that are to have a volume."""
    offers = plain_file_offers(request)
    if cluster_version(view.cluster) < Release(0, 8):
        findings.notes.extend(notes_before_finalize(offers))
        return without_offers(request, offers) if offers else request
    if not request.offers_plain_files:
        return _with_missing_offers(view, request, latest, findings)
    if request.allow_mount_changes or not offers:
        return request
    declined = list(_deployed_as_copies(view, request.name, offers, latest))
    remedy = "deploy once with --allow-mount-changes"
    findings.notes.extend(copy_note(offer, remedy) for offer in declined if not offer.mount.read_only)
    return without_offers(request, declined)


def _deployed_as_copies(
    view: View, stack: str, offers: list[FolderMount], latest: Mapping[str, ContainerSpec]
) -> Iterator[FolderMount]:
    """Yield the offers of the files that services have as copies, unless one of them has the file's volume."""
    copied = {name for name, record in kept_folders(stack_configs(view, stack)).items() if record.copies}
    for offer in offers:
        old, name = latest.get(offer.service, ContainerSpec()), offer.mount.project_folder
        if any(file.archive_part or file.config_name == name for file in copies_at(old, offer.mount.target)):
            copied.add(name)
    copied -= {folder_of_mount(mount) for old in latest.values() for mount in old.mounts if mount.volume_subpath}
    return (offer for offer in offers if offer.mount.project_folder in copied)


def _with_missing_offers(
    view: View, request: DeployStackRequest, latest: Mapping[str, ContainerSpec], findings: Findings
) -> DeployStackRequest:
    """Make the offers that a client of 0.7 leaves out, for the files that have a volume."""
    missing = list(_copies_over_volumes(request, latest))
    if not missing:
        return request
    completed = copy_of(request)
    sent = {config.annotations.name: config for config in request.configs}
    described = {folder.name: folder for folder in completed.sent_folders}
    mounted, stored = mounted_folders(view, request.name), stack_configs(view, request.name)
    for service, container, had in missing:
        name, target = folder_of_mount(had), had.target
        files = read_files(copies_at(container, target), target, sent)
        if files is None or files.entries[""].is_folder:
            continue
        parts = list(split(files.archive(), request.name))
        completed.configs.extend(part for part in parts if sent.setdefault(part.annotations.name, part) is part)
        offer = completed.folder_mounts.add(service=service, mount=_as_offered(had, request.name), replaced=[target])
        offer.files.extend(references_to((part.annotations.name for part in parts), target))
        if name not in described and name in mounted and (deployed := files_of(mounted[name], stored)) is not None:
            described[name] = completed.sent_folders.add(name=name)
            described[name].listing.checkout.path = deployed.facts.path
        place = SentFolder.Place(service=service, target=target)
        if name in described and place not in described[name].places:
            described[name].places.append(place)
        findings.notes.append(
            f"At {target}, service {service} keeps its file as it is mounted; to make it a read-only copy, add ':ro' "
            "and deploy with swarm-cli 0.8."
        )
    return completed


def _copies_over_volumes(
    request: DeployStackRequest, latest: Mapping[str, ContainerSpec]
) -> Iterator[tuple[str, ContainerSpec, Mount]]:
    """Yield each service, its new container and its deployed mount, where the same file would become a copy."""
    offered = {(offer.service, offer.mount.target) for offer in request.folder_mounts}
    for spec in request.services:
        service, container = spec.annotations.name, spec.task.container
        taken = {mount.target for mount in container.mounts}
        for had in latest.get(service, ContainerSpec()).mounts:
            if not had.volume_subpath or had.target in taken or (service, had.target) in offered:
                continue
            name = folder_of_mount(had)
            if name and any(file.archive_part or file.config_name == name for file in copies_at(container, had.target)):
                yield service, container, had


def _as_offered(had: Mount, stack: str) -> Mount:
    mount = Mount(type=Mount.TYPE_VOLUME, project_folder=folder_of_mount(had), target=had.target, volume_no_copy=True)
    mount.read_only, mount.volume_subpath = had.read_only, had.volume_subpath
    mount.volume_labels[STACK_LABEL] = stack
    return mount
