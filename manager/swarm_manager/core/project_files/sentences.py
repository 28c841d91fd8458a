"""What a deploy and its plan say of the files that change or stay."""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence

from swarm_api.kinds import name_of
from swarm_api.spec._sent_files import ALL_NAMED, GIT_FOLDER, is_within
from swarm_api.spec._single_files import copy_note, notes_before_finalize
from swarm_api.spec.project_folders import FIRST_ENGINE_WITH_SUBPATHS
from swarm_api.text._file_names import listed, shown_path
from swarm_api.text._quoting import shell_word

from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.mounts.path_facts import node_names
from swarm_manager.core.project_files.conflicts import conflicts_of
from swarm_manager.core.project_files.covered_files import covered_places
from swarm_manager.core.project_files.deployed import DeployedStack, is_unused_upload
from swarm_manager.core.project_files.form import Decision, Earlier, Form
from swarm_manager.core.project_files.inner_volumes import Apart
from swarm_manager.core.project_files.large_folders import LargeData, Left
from swarm_manager.core.project_files.paths import Deploy, Owner, Place
from swarm_manager.core.project_files.release import Release
from swarm_manager.core.project_files.specs import Specs
from swarm_manager.core.project_files.stored_files import Targets, is_archive
from swarm_manager.core.state.snapshot import View


def names(target: str, paths: Iterable[str]) -> str:
    """Name files of the mount at `target`."""
    return listed(shown_path(target, path) for path in paths)


def kept(target: str, paths: Iterable[str], *, follows_checkout: bool) -> str:
    """Return the sentence for files of which the checkout says nothing."""
    text = f"The cluster keeps {names(target, paths)}, which this checkout lacks; --overwrite-files=PATH removes one."
    return text if follows_checkout else f"{text} If the mount is a build, 'x-files: checkout' removes all such files."


def live_databases(target: str, paths: Iterable[str]) -> str:
    """Return the sentence for SQLite files that both sides have changed."""
    return (
        f"The cluster keeps its database {names(target, paths)}, which containers have changed. Only "
        "--overwrite-files=PATH with that path sets it aside for yours."
    )


def uploaded_databases(target: str, paths: Iterable[str], upload: str) -> str:
    """Return the sentence for such files in large data, which the flag replaces only as a whole."""
    return (
        f"The cluster keeps its database {names(target, paths)}, which containers have changed. Only "
        f"--overwrite-files={shell_word(shown_path(target, upload))} replaces it, and sets aside all that the cluster "
        "has there."
    )


def lacking_uploads(target: str, paths: Iterable[str]) -> str:
    """Return the sentence for large data that a rollback cannot bring back."""
    return (
        f"The large data at {names(target, paths)} stay as they are, because containers have changed them or the node "
        "no longer has this revision's; a deploy with --overwrite-files=PATH uploads yours."
    )


def replaced_ignored(target: str, paths: Iterable[str]) -> str:
    """Return the sentence for ignored files of a stack that several checkouts deploy."""
    return (
        f"This checkout has its own versions of the ignored {names(target, paths)}, so the deploy replaces them. If "
        "those of another checkout were right, 'swarm-cli rollback' brings them back."
    )


def removed_ignored(target: str, paths: Iterable[str], volume: str) -> str:
    """Return the sentence for files of a written folder that git may not bring back: ignored or uploaded ones."""
    return f"This checkout lacks {names(target, paths)}, so the deploy removes them. {_way_back(volume)}"


def replaced_writes(target: str, paths: Iterable[str], volume: str) -> str:
    """Return the sentence for files that both sides have changed, in a folder that follows the checkout."""
    return (
        f"Containers have changed {names(target, paths)}, and 'x-files: checkout' replaces or removes them. "
        f"{_way_back(volume)}"
    )


def _way_back(volume: str) -> str:
    return f"They are set aside, and 'swarm-cli volume backup --removed {volume} FILE' gets the last three sets back."


def _tell_changes(findings: Findings, decided: Release, target: str) -> None:
    """Name the files that a release changes. What it removes from a written folder is for the node to say."""
    release, is_written = decided.changes, decided.terms.is_written
    if release.files.belongs_to_cluster:
        return
    if release.changed:
        findings.reminders.append(f"Files that are new or changed: {names(target, release.changed)}.")
    if release.removed and not is_written:
        findings.reminders.append(f"Files that are removed: {names(target, release.removed)}.")
    may_surprise = release.files.follows_checkout or not release.files.facts.is_sole
    if release.removed_untracked and may_surprise and not is_written:
        findings.warnings.append(
            f"This checkout lacks {names(target, release.removed_untracked)}, so the deploy removes them. If they are "
            "still needed, 'swarm-cli rollback' brings them back."
        )
    if release.replaced_ignored and not (is_written or release.files.facts.is_sole):
        findings.warnings.append(replaced_ignored(target, release.replaced_ignored))
    if lacking := [path for path in release.kept if not is_within(path, release.files.left_out)]:
        findings.notes.append(kept(target, lacking, follows_checkout=release.files.follows_checkout))
    if decided.has_other_owner:
        how = "run chown in a container" if is_written else "take the project down, and deploy it again"
        findings.warnings.append(f"The files at {target} keep their owners; to change those, {how}.")


def _tell_large_data(findings: Findings, decision: Decision, large: LargeData) -> None:
    path = decision.path
    root, target = path.sent.node_path, decision.target
    if large.has_outgrown_deploys:
        then = "it is uploaded, and later only on request" if large.is_whole else "the deployed files stay"
        findings.objections.append(f"{root} cannot be sent whole any more, so {then}.")
    if large.set_aside:
        findings.notes.append(
            f"All that the cluster has at {names(target, large.set_aside)} is set aside, and "
            "'swarm-cli volume backup --removed VOLUME FILE' gets it back."
        )
    if large.why_left is Left.RESTORED:
        findings.warnings.append(
            f"The restored volume keeps its data at {names(target, large.left)}; --overwrite-files=PATH uploads yours."
        )
    for item in path.listed.facts.left_out:
        name = os.fsdecode(item.path)
        if item.reason and not item.is_data and name != GIT_FOLDER and path.owner is not Owner.CLUSTER:
            findings.warnings.append(
                f"{shown_path(root, name)} {item.reason}, so {shown_path(target, name)} stays as the cluster has it, "
                "without any change of yours."
            )


def _of_node_path(decision: Decision) -> str:
    root = decision.path.sent.node_path
    obstacles = (item for item in decision.path.listed.facts.left_out if item.reason)
    reasons = (f" ({shown_path(root, os.fsdecode(item.path))} {item.reason})" for item in obstacles)
    return f"A folder is not sent{next(reasons, '')}: {root} must exist on the node of each task."


def _of_restored_upload(decision: Decision) -> Iterator[str]:
    """Only a backup in a target, from 0.8 on, has the record of which files have come by uploads."""
    path, volume = decision.path, decision.deployed.unclaimed_upload
    if volume is None or path.owner is not Owner.CHECKOUT or path.listed.facts.is_edit or not path.places:
        return
    if not (path.sent.node_path and (is_unused_upload(volume) or "" in decision.deploy.overwrites(path.places[:1]))):
        yield (
            f"If the volume {name_of(volume)} was restored from a file, or from a backup older than release 0.8, the "
            f"node does not know which of its large files came from a checkout. Then, at {path.places[0].target}, "
            "those that you have deleted stay until you delete them in a container, and those that differ from yours "
            "are set aside."
        )


def _of_form(decision: Decision, place: Place, form: Form) -> Iterator[str]:
    """Say where a service does not get what the compose file asks for."""
    had, earlier = decision.deployed.at(place).mount, decision.earlier_forms.get(place.key)
    offer = place.offer or place.partial_offer
    start = f"At {place.target}, service {place.service}"
    if form is Form.KEPT_PLACEHOLDERS or (form is Form.KEPT_BIND and not is_archive(place.copies)):
        what = f"the node's {had.source}" if had else "a folder whose new files are lost with the container"
        yield f"{start} keeps {what}; --allow-mount-changes mounts the volume {decision.path.name} instead."
    elif had and (form is Form.KEPT_BIND or earlier is Earlier.BIND):
        yield f"{start} keeps the node's {had.source}; --allow-mount-changes sends your files instead."
    elif earlier is Earlier.COPIES and offer and not offer.mount.read_only:
        yield (
            f"{start} has read-only copies of your files, and loses what it writes there. Add ':ro' to the mount if "
            "that is intended. Otherwise first copy its files into your folder with "
            f"'swarm-cli cp {place.service}:{shell_word(place.target)}/. FOLDER', and then deploy once with "
            "--allow-mount-changes."
        )
    elif decision.would_cover_data(place):
        yield f"{start} keeps its own files, and does not see what others write in that folder of the project."


def _of_old_engines(decision: Decision, view: View) -> Iterator[str]:
    is_everywhere = any(place.is_global for place in decision.path.places)
    if decision.is_written and not is_everywhere:  # its tasks stay with it, on a node that can mount it
        return
    remedy = f"mount its folder instead, or install Docker {FIRST_ENGINE_WITH_SUBPATHS} or later"
    for offer in decision.file_writers:
        if decision.earlier_forms and decision.old_engines:
            nodes = node_names(view, decision.old_engines)
            yield copy_note(offer, f"{remedy} on {nodes}, and then deploy once with --allow-mount-changes")
        elif node_ids := decision.deploy.old_engines.get(offer.service):
            nodes = node_names(view, node_ids)
            yield copy_note(offer, f"{remedy} there, and then restart the service", where=f" on {nodes}")


def _of_plain_files(decision: Decision) -> list[str]:
    if decision.old_engines:
        return []
    places = (place for place in decision.path.places if decision.earlier_forms.get(place.key) is Earlier.PLAIN_FILE)
    offers = [place.offer for place in places if place.offer and not place.offer.mount.read_only]
    if not decision.deploy.is_finalized:
        return notes_before_finalize(offers)
    return [copy_note(offer, "deploy once with --allow-mount-changes") for offer in offers]


def _of_apart(apart: Apart) -> str:
    mount, remedy = apart.offer.mount, "--allow-mount-changes mounts it over what the service has there now"
    if apart.elsewhere:
        remedy = f"move it to the node of {apart.elsewhere}, and deploy with --allow-mount-changes"
    return (
        f"At {mount.target}, service {apart.offer.service} does not see the files of the volume {mount.source}, "
        f"although the file nests their folders; {remedy}."
    )


def _tell_path(findings: Findings, decision: Decision) -> None:
    findings.warnings += _of_restored_upload(decision)
    findings.warnings += (conflict.warning() for conflict in conflicts_of(decision))
    if decision.large:
        _tell_large_data(findings, decision, decision.large)
    elif decision.path.partial_offers:
        findings.warnings.append(_of_node_path(decision))
    if decision.volume:
        _tell_changes(findings, decision.volume, decision.target)
    for place, form in decision.forms:
        if form is Form.COPIES and place.key in decision.copies:
            _tell_changes(findings, decision.copies[place.key], place.target)
        findings.warnings += _of_form(decision, place, form)
    findings.notes += _of_plain_files(decision)


def findings_of(
    deploy: Deploy, stack: DeployedStack, decisions: Sequence[Decision], specs: Specs, finished: Mapping[str, Targets]
) -> Findings:
    """Word the decisions. `finished` has the containers of the `specs`."""
    findings = Findings()
    for decision in decisions:
        _tell_path(findings, decision)
        findings.warnings += _of_old_engines(decision, stack.view)
    if ALL_NAMED in deploy.request.overwrite_files and not any(decision.has_files for decision in decisions):
        findings.warnings.append("Nothing is overwritten, because this deploy sends no folder of the project.")
    findings.warnings += (
        f"In service {name}, mounted files that all may read still belong to root; --allow-mount-changes gives them "
        "their owners, in new tasks."
        for name in specs.owned_by_root
    )
    findings.warnings += map(_of_apart, specs.apart)
    findings.objections += (
        f"At {place.target}, service {place.service} gets a new mount in place of what is deployed there (to keep "
        f"that, first copy it into your project with 'swarm-cli cp {place.service}:{shell_word(place.target)} PATH')."
        for place in covered_places(stack, decisions, finished, {**stack.configs, **deploy.configs, **specs.parts})
    )
    return findings
