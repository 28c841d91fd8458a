"""Single files of a project that a service may write, such as `./users.json:/users.json`.

A request offers a volume for each of them. Release 0.7 took that offer only for a file that is empty, is a database or
has `x-files`, and gave all others, the *plain* files, as read-only copies. A manager of 0.7 would restart their
services for the offer, so it is taken back until the upgrade is finalized.
"""

from collections.abc import Collection, Iterable
from contextlib import suppress

from swarm_api.control_pb2 import DeployStackRequest, FolderMount
from swarm_api.spec._sent_files import IGNORED
from swarm_api.spec.archives import join, part_names
from swarm_api.spec.project_folders import SQLITE_HEADER


def plain_file_offers(request: DeployStackRequest) -> list[FolderMount]:
    """Return the `folder_mounts` of plain files whose specs have a read-only copy in their place."""
    keyed = {folder.name for folder in request.sent_folders if folder.listing.checkout.files}
    offers = [offer for offer in request.folder_mounts if offer.mount.volume_subpath and offer.replaced]
    if not offers:
        return []
    data = {config.annotations.name: config.data for config in request.configs}
    plain = []
    for offer in (offer for offer in offers if offer.mount.project_folder not in keyed):
        with suppress(KeyError, ValueError):  # the manager refuses a damaged archive, and says why
            content = join(data[part.config_name] for part in offer.files).entries[0].data
            if content and not content.startswith(SQLITE_HEADER):
                plain.append(offer)
    return plain


def without_offers(request: DeployStackRequest, offers: Collection[FolderMount]) -> DeployStackRequest:
    """Return the request as it would be if these mounts had `:ro`."""
    places = {(offer.service, offer.mount.target) for offer in offers}
    staying = [offer for offer in request.folder_mounts if (offer.service, offer.mount.target) not in places]
    copied = _names(offers) - _names(staying)
    unused = _parts(offers) - _parts(staying) - part_names(request.services)
    changed = DeployStackRequest()
    changed.CopyFrom(request)
    del changed.folder_mounts[:], changed.sent_folders[:], changed.configs[:]
    changed.folder_mounts.extend(staying)
    changed.configs.extend(config for config in request.configs if config.annotations.name not in unused)
    for folder in request.sent_folders:
        is_ignored = any(entry.git == IGNORED for entry in folder.listing.entries[:1])
        if folder.name not in copied or is_ignored:  # other checkouts may lack an ignored file, so it stays described
            changed.sent_folders.append(folder)
    return changed


def copy_note(offer: FolderMount, remedy: str, where: str = "") -> str:
    """Return the sentence for an offer that is not taken. `where` names the nodes, if it depends on them."""
    return (
        f"At {offer.mount.target}, service {offer.service} has a read-only copy of your file{where}. Add ':ro' to the "
        f"mount if that is intended; to make it writable, {remedy}."
    )


def notes_before_finalize(offers: Iterable[FolderMount]) -> list[str]:
    """Return the sentences for the offers that a cluster of version 0.7 does not take."""
    remedy = "run 'swarm-cli cluster finalize', and then deploy once with --allow-mount-changes"
    return [copy_note(offer, remedy) for offer in offers if not offer.mount.read_only]


def _names(offers: Iterable[FolderMount]) -> set[str]:
    return {offer.mount.project_folder for offer in offers}


def _parts(offers: Iterable[FolderMount]) -> set[str]:
    return {part.config_name for offer in offers for part in offer.files}
