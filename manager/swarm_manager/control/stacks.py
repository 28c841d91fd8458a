"""The RPCs for stacks: everything in a compose file, in one commit (`deployment.py`)."""

from functools import cached_property, partial

from swarm_api.compose._notes import Note
from swarm_api.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    GetRequest,
    GetStackHistoryResponse,
    ListRequest,
    ListStacksResponse,
    RollbackStackRequest,
    SendFilePiecesRequest,
    SendFilePiecesResponse,
    StackSummary,
)
from swarm_api.kinds import (
    SERVICE,
    STACK,
    STACK_FOLLOW,
    name_of,
    redacted,
)
from swarm_api.types_pb2 import Platform

from swarm_manager.control import stack_history
from swarm_manager.control.archive_parts import after_uploads, store_parts
from swarm_manager.control.checks import follow_checks, preview_checks
from swarm_manager.control.checks.budget_checks import held_updates
from swarm_manager.control.checks.foreign_names import require_foreign_names
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.compose_text import ComposeLoader, remark_of
from swarm_manager.control.deployment import Deployment, written_services
from swarm_manager.control.file_pieces import PiecesServicer
from swarm_manager.control.image_notes import note_pulls, record_images
from swarm_manager.control.permitted import find, require, select
from swarm_manager.control.preparation import Prepared, PreparingServicer, RollbackPreviewer
from swarm_manager.control.references import visible_members
from swarm_manager.control.service_logins import store_login
from swarm_manager.control.stack_actions import ActionDeployment, files_deploy
from swarm_manager.control.stack_plan import add_details
from swarm_manager.control.stack_runs import RunDeployment, without_running
from swarm_manager.control.stack_source import refuse_outdated_plan
from swarm_manager.control.writes import Decide, decide_and_check, write
from swarm_manager.core.data.folders import owner_of
from swarm_manager.core.follows.status import status_of
from swarm_manager.core.orchestrate.dependencies.missing_images import hold_for_missing_images
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import ns
from swarm_manager.errors import DeniedError, ManagerError
from swarm_manager.store.change_sets import ChangeSetBuilder


def _platforms(changes: ChangeSetBuilder, prepared: Prepared[DeployStackRequest]) -> dict[str, list[Platform]]:
    """Return the platforms of the new images by service. A one-off job has those of its service."""
    owners = {name_of(service): owner_of(name_of(service), service.spec.task) for service in written_services(changes)}
    learned = prepared.image_platforms
    others = {name: found for name, found in learned.items() if name != prepared.request.one_off.service}
    return others | {name: learned[owner] for name, owner in owners.items() if owner in learned}


class StackRpcs(PreparingServicer, PiecesServicer):
    """ListStacks, DeployStack, SendFilePieces, GetStackHistory, RollbackStack."""

    @cached_property
    def _compose(self) -> ComposeLoader:
        return ComposeLoader(self._store)

    async def ListStacks(self, request: ListRequest) -> ListStacksResponse:
        """All stacks, and how many services each has."""
        view = await self._view(stale=request.stale)
        chosen = select(view, view.stacks.values(), request.filter)
        counts = [len(visible_members(view, SERVICE, stack.annotations.name)) for stack in chosen]
        summaries = [StackSummary(stack=redacted(stack), services=n) for stack, n in zip(chosen, counts, strict=True)]
        for summary in summaries:
            if (follow := view.named(STACK_FOLLOW, name_of(summary.stack))) is not None:
                summary.follow.CopyFrom(status_of(view, follow))
        return ListStacksResponse(stacks=summaries, version=view.index)

    async def DeployStack(self, request: DeployStackRequest) -> DeployStackResponse:
        """Create what is missing and update what changed; with `dry_run`, only return the changes."""
        require(self._store.snapshot, ["update", "create"], STACK.noun, request.name)
        complete = await self._pieces.complete(self._store.snapshot, request)
        if isinstance(complete, DeployStackResponse):
            return complete
        deploy = self._change_with_files if request.HasField("service_change") else self._deploy_complete
        return await deploy(complete, may_pause=bool(request.outlines))

    async def SendFilePieces(self, request: SendFilePiecesRequest) -> SendFilePiecesResponse:
        """Keep pieces of files for the caller's next deploy of the stack."""
        self._pieces.receive(self._store.snapshot, request)
        return SendFilePiecesResponse()

    async def _deploy_complete(self, request: DeployStackRequest, *, may_pause: bool) -> DeployStackResponse:
        check_spec(request)
        follow_checks.admit_request(self._store.snapshot, request)
        loaded, warnings = await self._compose.load(request)
        require_foreign_names(self._store.snapshot, loaded)
        is_run = request.HasField("one_off")
        prepared = await self._prepare(without_running(await self._view(), loaded) if is_run else loaded)
        if prepared.are_images_pending:
            return DeployStackResponse(images_pending=True)
        prepared.warnings[:0] = warnings

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> DeployStackResponse:
            refuse_outdated_plan(snapshot, request)
            preview_checks.refuse_found_volumes(snapshot, prepared.request, prepared.mount_survey)

            def run(into: ChangeSetBuilder) -> DeployStackResponse:
                kind = RunDeployment if is_run else Deployment
                return kind(snapshot, into, prepared.request, survey=prepared.mount_survey).run()

            if follow_checks.repeats_failure(snapshot, changes, run):
                response = DeployStackResponse(notes=["The same deploy has failed before, so it is not tried again."])
            else:
                response = run(changes)
            follow_checks.refuse_takeover(snapshot, response.changes)
            changes.mounts.is_consent_unset = not request.HasField("allow_mount_changes")
            hold_for_missing_images(snapshot, written_services(changes), prepared.lacking_images, changes.now)
            response.warnings.extend(prepared.warnings)
            response.notes.extend(prepared.notes)
            response.missing_images.extend(prepared.missing_images)
            for login in request.registry_logins:
                response.warnings.extend(store_login(snapshot, changes, login))
            # The service of a command stays as it is, so its next deploy must still find the image new.
            seen = {name: images for name, images in prepared.seen_images.items() if name != request.one_off.service}
            noted = note_pulls(snapshot, changes, prepared.request)
            record_images(snapshot, changes, seen, _platforms(changes, prepared), noted)
            response.notes.extend(follow_checks.record_attempt(snapshot, changes, prepared.request))
            return response

        deployed = await self._deploy_with_parts(request, prepared.request, decide, may_pause=may_pause)
        notes = [remark_of(warning) for warning in warnings if isinstance(warning, Note)]
        for remark in deployed.remarks:
            if remark in notes:
                remark.is_note = True
        return deployed

    async def _change_with_files(self, request: DeployStackRequest, *, may_pause: bool) -> DeployStackResponse:
        check_spec(request)
        view = await self._view()
        if follow_checks.calling_follow(view) is not None:
            raise DeniedError("A follow may only deploy; restart its services by hand.")
        narrowed = files_deploy(view, request).request
        require_foreign_names(view, narrowed)
        prepared = await self._prepare(narrowed)
        due_paths = {folder.name: folder.due_paths for folder in prepared.request.sent_folders}
        previewed = copy_of(request)
        for folder in previewed.sent_folders:
            folder.due_paths[:] = due_paths.get(folder.name, ())

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> DeployStackResponse:
            response = ActionDeployment(snapshot, changes, previewed, prepared.mount_survey).run()
            if response.changes:
                response.warnings.extend(prepared.warnings)
                response.notes.extend(prepared.notes)
            return response

        return await self._deploy_with_parts(request, narrowed, decide, may_pause=may_pause)

    async def _deploy_with_parts(
        self,
        request: DeployStackRequest,
        prepared: DeployStackRequest,
        decide: Decide[DeployStackResponse],
        *,
        may_pause: bool,
    ) -> DeployStackResponse:
        """Store the parts of archives and then commit the deploy, or return the answer that has the client go on."""
        if (unfinished := await store_parts(self._store, prepared, decide, may_pause=may_pause)) is not None:
            return unfinished
        deployed = await self._deploy(request, partial(after_uploads, decide))
        if not request.dry_run:
            self._pieces.forget(request.name)
        return deployed

    async def GetStackHistory(self, request: GetRequest) -> GetStackHistoryResponse:
        """The revisions that are kept of a stack, without their contents."""
        view = await self._view(stale=request.stale)
        stack, now_ns = find(view, STACK, request.id), ns(self._store.clock.read().now)
        response = GetStackHistoryResponse(revisions=stack_history.judged_revisions(view, stack, now_ns))
        for revision in response.revisions:
            revision.ClearField("request")
            revision.ClearField("data_ids")
            revision.ClearField("finished_one_shots")
        response.blockers.extend(held_updates(view, name_of(stack)))
        return response

    async def RollbackStack(self, request: RollbackStackRequest) -> DeployStackResponse:
        """Deploy an earlier revision; with `dry_run`, only return the changes."""
        previewed = await self._preview_rollback(request)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> DeployStackResponse:
            stack = find(snapshot, STACK, request.id)
            revision, warnings = stack_history.rollback_target(
                snapshot, stack, request.revision, step_back=request.step_back, now_ns=ns(changes.now)
            )
            restoring = stack_history.restoring(snapshot, revision)
            if request.HasField("allow_mount_changes"):
                restoring.allow_mount_changes, restoring.dry_run = request.allow_mount_changes, request.dry_run
            restoring.commit = revision.commit
            changes.is_rollback = True
            response = Deployment(snapshot, changes, restoring, revision.number).run()
            response.warnings.extend([*warnings, *stack_history.hand_change_warnings(snapshot, revision), *previewed])
            if request.dry_run:
                response.restored_revision = revision.number
            record_images(snapshot, changes, {}, {})
            return response

        return await self._deploy(request, decide)

    async def _preview_rollback(self, request: RollbackStackRequest) -> list[str]:
        """Return the warnings that only the nodes know."""
        view, now_ns = self._store.snapshot, ns(self._store.clock.read().now)
        try:
            stack = find(view, STACK, request.id)
            revision, _ = stack_history.rollback_target(
                view, stack, request.revision, step_back=request.step_back, now_ns=now_ns
            )
        except ManagerError:  # the decision refuses, on a state that is surely current
            return []
        prepared = Prepared(stack_history.restoring(view, revision))
        for step in self._steps:
            if isinstance(step, RollbackPreviewer):
                await step.preview_rollback(view, prepared)
        return prepared.warnings

    async def _deploy(
        self, request: DeployStackRequest | RollbackStackRequest, decide: Decide[DeployStackResponse]
    ) -> DeployStackResponse:
        if not request.dry_run:
            return await write(self._store, request, DeployStackResponse, decide)
        snapshot, changes = await self._store.read(), ChangeSetBuilder(now=self._store.clock.read().now)
        planned = decide_and_check(decide, snapshot, changes)
        add_details(planned, snapshot, changes.change_set, show_values=request.show_values)
        return planned
