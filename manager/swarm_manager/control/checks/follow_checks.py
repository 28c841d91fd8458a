"""Where writes meet stacks that follow a repository: the fence of an attempt, and people's decisions."""

from collections.abc import Callable, Iterable, Iterator

from google.protobuf.message import Message
from swarm_api.control_pb2 import DeployStackRequest, StackChange
from swarm_api.follow_state_pb2 import DeployedCommit, StackFollow
from swarm_api.kinds import SERVICE, STACK, STACK_FOLLOW, name_of
from swarm_api.namespaces import is_in
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Stack
from swarm_api.spec.stack_parts import orphans_of
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.checks import preview_checks
from swarm_manager.control.mounts import needs_consent
from swarm_manager.control.permitted import beyond_reach, require
from swarm_manager.core.access.changes import state_after, uses_of
from swarm_manager.core.follows import attempts
from swarm_manager.core.follows.inputs import describe_missing, describe_orphan, describe_refusal, newly_missing
from swarm_manager.core.follows.reach import gained_privileges, loses_wide_guards, reach_of, services_to_judge_again
from swarm_manager.core.follows.rights import is_limited_to_reach
from swarm_manager.core.follows.status import resumption
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off
from swarm_manager.core.orchestrate.verdicts.stack_outcome import FAILED, request_of
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.previews import live_previews_of, name_of_settings
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import DeniedError, RefusedError
from swarm_manager.rpc.auth import caller_name, calling, follow_of
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import first_few


def calling_follow(view: View) -> StackFollow | None:
    """Return the follow whose attempt calls, if one does. Raises DeniedError if that attempt is void."""
    who = calling()
    return None if who is None or who.attempt is None else follow_of(view, *who.attempt)


def require_own_service(view: View, service: str) -> None:
    """Refuse an attempt the images of other stacks' services."""
    follow = calling_follow(view)
    if follow is None:
        return
    stack, known = name_of(follow), view.named(SERVICE, service)
    owner = stack if known is None else known.spec.annotations.labels.get(STACK_LABEL)
    if owner != stack or not is_in(stack, service) or follow.attempt.outcome != attempts.RUNNING:
        raise DeniedError(f"The follow of {stack} may build only for the services of that stack, before its deploy.")


def admit_request(view: View, request: DeployStackRequest) -> None:
    """Refuse an attempt a deploy of another stack, one that may lose data, and one that newly lacks an input.

    The request of a preview loses its backups and its fixed port numbers here.
    """
    follow = calling_follow(view)
    if follow is None:
        preview_checks.refuse_reserved_name(view, request.name)
        return
    if request.name != name_of(follow):
        raise DeniedError(f"The follow of {name_of(follow)} may deploy only that stack.")
    if not needs_consent(view, request) or request.prune or request.recreate:
        raise DeniedError("A follow may not prune, recreate or change mounts, as that can lose data; deploy by hand.")
    if follow.HasField("preview"):
        preview_checks.admit_branch(view, follow, request)
    settings = name_of_settings(follow)
    if missing := describe_refusal(settings, newly_missing(view, follow, request)):
        raise RefusedError(
            missing.removesuffix("."),
            Remedy(
                action="Supply that, or allow the follow to overwrite the stack.",
                cli=f"or deploy the commit as it is with 'swarm-cli stack follow {settings} --overwrite'",
            ),
        )


def refuse_takeover(view: View, changes: Iterable[StackChange]) -> None:
    """Refuse the first attempt of a follow to change what a person has deployed, unless that is allowed.

    A checkout lacks what git ignores. Without its `.env`, a database would get an empty password or a placeholder.
    """
    follow = calling_follow(view)
    if follow is None or follow.may_overwrite:
        return
    updated = (change for change in changes if change.action == StackChange.ACTION_UPDATED)
    if names := [f"{change.name} ({change.changed})" if change.changed else change.name for change in updated]:
        raise RefusedError(
            f"The commit differs from what was deployed by hand, in {first_few(names)}; it may lack a .env or other "
            "files that git ignores",
            Remedy(
                action="Give the variables in the settings of the follow, or allow it to overwrite the stack.",
                cli="follow the repository again with --env-file .env, or with --overwrite if the commit is right",
            ),
        )


def repeats_failure(view: View, changes: ChangeSetBuilder, deploy: Callable[[ChangeSetBuilder], object]) -> bool:
    """Say whether an attempt would only try again what has failed, as after a commit that changes the README."""
    follow = calling_follow(view)
    stack = None if follow is None or follow.attempt.is_retry else view.named(STACK, name_of(follow))
    if stack is None or not stack.history or stack.history[0].outcome != FAILED:
        return False
    trial = ChangeSetBuilder(now=changes.now)
    deploy(trial)
    written = (change.object.service for change in trial.change_set.changes if change.kind == SERVICE.number)
    if any(_is_started(view, service) for service in written):
        return False
    failed, new = stack.history[0], (_written_stack(trial) or stack).history[0]
    return request_of(new) == request_of(failed) and new.data_ids == failed.data_ids


def _is_started(view: View, service: Service) -> bool:
    """Say whether a write brings back a service that a person had stopped or removed."""
    old = view.services.get(service.id)
    return (old is None or is_switched_off(old.spec)) and not is_switched_off(service.spec)


def _written_stack(changes: ChangeSetBuilder) -> Stack | None:
    return next((change.object.stack for change in changes.change_set.changes if change.kind == STACK.number), None)


def record_attempt(view: View, changes: ChangeSetBuilder, request: DeployStackRequest) -> list[str]:
    """Have a deploy end the attempt that asks for it, and return what its commit lacks or leaves behind.

    They commit together, and only if the follow has not changed.
    """
    follow = calling_follow(view)
    if follow is None:
        return []
    if follow.attempt.outcome != attempts.RUNNING:
        raise RefusedError(f"Attempt {follow.attempt.number} of the follow of {name_of(follow)} has deployed already.")
    stack = _written_stack(changes) or view.named(STACK, name_of(follow))
    revision = stack.history[0].number if stack is not None and stack.history else 0
    orphans = sorted(map(name_of, orphans_of(request, members_of(view, SERVICE, request.name))))
    commit = DeployedCommit(
        commit=attempts.short_commit(follow.attempt), revision=revision, missing=request.missing_inputs, orphans=orphans
    )
    deployed = attempts.deployed(follow, commit, changes.now)
    if follow.attempt.is_approved and follow.HasField("reach"):
        after = state_after(view, changes.change_set)
        deployed.reach.CopyFrom(reach_of(after, request.name, follow.reach))
    changes.follow(deployed)
    return [*describe_missing(name_of_settings(follow), commit.missing), *map(describe_orphan, orphans)]


def take_down(view: View, changes: ChangeSetBuilder, stack: str, *, is_whole: bool) -> list[str]:
    """End the follow of a stack that is taken down, or suspend it if only some services are. Return the warnings."""
    follow = view.named(STACK_FOLLOW, stack)
    if follow is None:
        return []
    if not is_whole:
        return _suspend(changes, follow, f"{_who()} took some of its services down.")
    end_follow(view, changes, follow)
    if follow.HasField("preview"):
        return [f"While its branch exists, {stack} is made again as soon as no volume of it is left."]
    if previews := [name for name in map(name_of, live_previews_of(view, follow)) if view.named(STACK, name)]:
        return [f"The previews {first_few(previews)} keep running with their volumes, and get no further commits."]
    return [f"The stack {stack} does not follow {follow.spec.url} any more."]


def end_follow(view: View, changes: ChangeSetBuilder, follow: StackFollow) -> None:
    """Remove a follow, and those of its previews. Their stacks stay, and nothing removes them any more."""
    for ended in (follow, *live_previews_of(view, follow)):
        changes.followers.add(ended.id)
        changes.delete(ended)


def _refuse_gains(view: View, changes: ChangeSetBuilder) -> None:
    """Refuse a commit that no person has approved whatever its stack did not use when one last did."""
    follow = calling_follow(view)
    if follow is None or not is_limited_to_reach(follow) or not changes.deployed_stack:
        return
    after = state_after(view, changes.change_set)
    if gains := gained_privileges(view, after, follow):
        raise beyond_reach(follow, f"have {first_few(gains)}")
    if loses_wide_guards(view, after, name_of(follow)):
        raise beyond_reach(follow, "change labels that guard the hosts of other stacks")
    for service in services_to_judge_again(after, follow):
        for need in uses_of(after, service):
            require(view, [need.verb], need.kind, need.name)


def review(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Suspend the follows of the stacks that a person stops or rolls back, and warn of what a commit will undo."""
    _refuse_gains(view, changes)
    who = calling()
    if not view.stack_follows or who is None or who.attempt is not None:
        return
    decided, started = _decisions(view, changes)
    edited = set(_edited_stacks(view, changes))
    warnings = []
    for stack in sorted({*decided, *started, *edited, changes.deployed_stack}):
        follow = view.named(STACK_FOLLOW, stack)
        if follow is None:
            continue
        if stack in decided:
            warnings += _suspend(changes, follow, decided[stack])
        elif follow.suspended:
            warnings.append(f"The stack {stack} still does not follow its repository; {resumption(stack).cli}.")
        elif stack == changes.deployed_stack or stack in edited:
            if follow.is_requested or follow.fault.is_request_open:  # an earlier sync must not undo this later
                changes.follow(attempts.voided(follow, f"{_who()} changed the stack.", changes.now))
            warnings.append(
                f"The stack {stack} follows {follow.spec.url}, so the next commit will overwrite this where its file "
                f"differs; 'swarm-cli stack unfollow {stack}' prevents that."
            )
            if follow.HasField("preview"):
                warnings.append(
                    f"It is a preview, so it is removed with its volumes when {follow.spec.branch} is gone."
                )
    if "warnings" in reply.DESCRIPTOR.fields_by_name:
        getattr(reply, "warnings").extend(warnings)  # noqa: B009 - a field that some replies have


def _decisions(view: View, changes: ChangeSetBuilder) -> tuple[dict[str, str], set[str]]:
    """Return why the write suspends the follows of some stacks, and the stacks in which it starts a service."""
    decided = dict.fromkeys(changes.stopped_stacks, f"{_who()} stopped services of the stack.")
    started: set[str] = set()
    if changes.deployed_stack:
        if changes.is_rollback:  # also one that changes nothing, as after an automatic rollback
            decided[changes.deployed_stack] = f"{_who()} rolled the stack back."
        return decided, started
    for change in changes.change_set.changes:
        old = view.services.get(change.id) if change.kind == SERVICE.number and not change.delete else None
        if old is None or old.spec.task.one_off:
            continue
        stack, new = old.spec.annotations.labels.get(STACK_LABEL, ""), change.object.service
        if changes.is_rollback:
            decided.setdefault(stack, f"{_who()} rolled {name_of(old)} back.")
        elif is_switched_off(new.spec) and not is_switched_off(old.spec):
            decided.setdefault(stack, f"{_who()} stopped {name_of(old)}.")
        elif is_switched_off(old.spec) and not is_switched_off(new.spec):
            started.add(stack)
    return decided, started


def _edited_stacks(view: View, changes: ChangeSetBuilder) -> Iterator[str]:
    """Yield the stacks in which the write gives a service another spec. A restart is no such change."""
    for change in changes.change_set.changes:
        old = view.services.get(change.id) if change.kind == SERVICE.number and not change.delete else None
        if old is None or old.spec.task.one_off:
            continue
        spec = copy_of(change.object.service.spec)
        spec.task.force_update = old.spec.task.force_update
        if spec != old.spec:
            yield old.spec.annotations.labels.get(STACK_LABEL, "")


def _suspend(changes: ChangeSetBuilder, follow: StackFollow, why: str) -> list[str]:
    # Also one that is suspended is written, so that this conflicts with a resumption that is being committed.
    changes.follow(attempts.suspended(follow, why, changes.now))
    stack = name_of(follow)
    return [f"The stack {stack} does not follow its repository for now; {resumption(stack).cli}."]


def _who() -> str:
    return f"User {caller_name()}"
