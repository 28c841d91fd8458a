"""Reads, decides and writes the paths of one deploy, once each."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from swarm_api.control_pb2 import DeployStackRequest, FolderMount, FolderUpload, KeptFolder, SentFolder
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._sent_files import ALL_NAMED, SentFiles
from swarm_api.specs_pb2 import ConfigSpec, ContainerSpec

from swarm_manager.core.mounts.findings import Findings, Survey
from swarm_manager.core.project_files import refusals, sentences
from swarm_manager.core.project_files.deployed import DeployedStack
from swarm_manager.core.project_files.earlier_client import with_missing_offers
from swarm_manager.core.project_files.form import Decision, decide
from swarm_manager.core.project_files.large_folders import Left
from swarm_manager.core.project_files.old_engines import old_engines_by_service
from swarm_manager.core.project_files.paths import Deploy, read_paths
from swarm_manager.core.project_files.specs import Specs, write_specs
from swarm_manager.core.project_files.stored_files import Targets
from swarm_manager.core.state.snapshot import View


@dataclass(frozen=True, slots=True)
class WrittenRelease:
    """Files that a node is to merge into a folder's volume."""

    folder: str
    files: SentFiles
    mounts: list[FolderMount]
    overwrite: list[str]  #: paths in the volume, or `ALL_NAMED`
    is_new: bool = True  #: otherwise the deploy leaves the folder its release


@dataclass(frozen=True, slots=True)
class LargeChange:
    """Large data without `x-files` that differ from their upload. They stay, unless they are among the `due_paths`."""

    folder: SentFolder
    target: str
    paths: Sequence[str]  #: in the volume


@dataclass(frozen=True, slots=True)
class FilePlan:
    """What a deploy does with its project's files."""

    request: DeployStackRequest  #: its specs have the decided forms
    decisions: Sequence[Decision]
    new_parts: dict[str, ConfigSpec]
    new_records: dict[str, KeptFolder | None]  #: of read-only paths; None ends one
    written: list[WrittenRelease]
    mounted: Mapping[str, KeptFolder]  #: the releases that the stack has before this deploy
    findings: Findings

    @property
    def due_uploads(self) -> list[tuple[SentFolder, FolderUpload]]:
        """The uploads that have to come first, without their volumes and nodes."""
        due = [(one.path.sent, one.large.order) for one in self.decisions if one.large and one.large.order]
        return sorted(due, key=lambda found: found[0].node_path)

    def overwrite_paths(self, service: str) -> list[str]:
        """Return the `FileOverwrite.paths` for the written folders of a service."""
        asked = (release for release in self.written if release.overwrite)
        own = (release for release in asked if any(wanted.service == service for wanted in release.mounts))
        return sorted({path if path == ALL_NAMED else f"{one.folder}/{path}" for one in own for path in one.overwrite})

    @property
    def large_changes(self) -> list[LargeChange]:
        """The changed data about which their nodes have to be asked."""
        return [
            LargeChange(one.path.sent, one.target, one.large.left)
            for one in self.decisions
            if one.large and one.large.why_left is Left.UNVERIFIED
        ]


def plan_files(
    view: View,
    request: DeployStackRequest,
    latest: Mapping[str, ContainerSpec],
    survey: Survey,
    *,
    is_rollback: bool,
    needs_consent: bool,
) -> FilePlan:
    """Return the plan. `latest` has what each service mounts, or has mounted last. Raises FolderError."""
    stack = DeployedStack(view, request, latest, survey)
    is_finalized = cluster_version(view.cluster) >= Release(0, 8)
    notes: list[str] = []
    if is_finalized and not (is_rollback or request.offers_plain_files):
        request, notes = with_missing_offers(request, stack)
    configs = {spec.annotations.name: spec for spec in request.configs}
    deploy = Deploy(request, configs, is_rollback, needs_consent, is_finalized, old_engines_by_service(view, request))
    found = [(path, stack.path(path)) for path in read_paths(request, stack.folder_of)]
    for path, deployed in found:
        refusals.require_files(deploy, path, deployed)
    decisions = decide(deploy, found)
    refusals.check_overwrites(deploy, stack, decisions)
    refusals.refuse_conflicts(deploy, decisions)
    specs = write_specs(deploy, stack, decisions)
    finished = {spec.annotations.name: Targets(spec.task.container) for spec in specs.request.services}
    if not is_rollback:
        refusals.require_node_paths(stack, finished)
        refusals.require_inner_mounts(stack, decisions, finished)
    findings = sentences.findings_of(deploy, stack, decisions, specs, finished)
    findings.notes[:0] = notes
    written = [release for decision in decisions if (release := _written(decision, specs))]
    return FilePlan(specs.request, decisions, specs.parts, specs.records, written, stack.mounted, findings)


def _written(decision: Decision, specs: Specs) -> WrittenRelease | None:
    name, release = decision.path.name, decision.volume
    if release is None or not decision.is_written or name not in specs.filled:
        return None
    mounts = specs.filled[name]
    overwrite = [path or mounts[0].mount.volume_subpath for path in release.terms.overwrite]
    return WrittenRelease(name, release.changes.files, mounts, overwrite, release.changes.is_new)
