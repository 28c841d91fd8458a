"""Stacks that follow a git repository, as users see them. The work is done by `leader/branch_follower.py`."""

from collections.abc import Awaitable, Callable

from swarm_api.follow_state_pb2 import FollowAttempt, FollowSpec, StackFollow
from swarm_api.ids import new_id
from swarm_api.kinds import SECRET, STACK, STACK_FOLLOW, USER, name_of
from swarm_api.releases import Release, cluster_version
from swarm_api.stack_follows_pb2 import (
    FollowStackRequest,
    FollowStackResponse,
    FollowStatus,
    GetStackFollowRequest,
    GetStackFollowResponse,
    ListStackFollowsRequest,
    ListStackFollowsResponse,
    ScanHostKeysRequest,
    ScanHostKeysResponse,
    SyncStackRequest,
    SyncStackResponse,
    UnfollowStackRequest,
    UnfollowStackResponse,
)
from swarm_api.types_pb2 import Annotations, Remedy

from swarm_manager import git_checkout
from swarm_manager.control.checks import preview_checks
from swarm_manager.control.checks.follow_checks import end_follow
from swarm_manager.control.permitted import require, sees
from swarm_manager.control.writes import write
from swarm_manager.core.access.changes import needs_to_use
from swarm_manager.core.follows import attempts
from swarm_manager.core.follows.checks import refusals
from swarm_manager.core.follows.previews import with_settings
from swarm_manager.core.follows.reach import reach_of, reach_of_previews
from swarm_manager.core.follows.settings import omitted_sources, with_change
from swarm_manager.core.follows.status import resumption, status_of
from swarm_manager.core.rehearsal import GO_LIVE, is_rehearsal
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.previews import live_previews_of, previews_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.lookup import first_few

#: Returns the number and the log of the attempt whose process this manager runs for the follow with this id.
RunningAttempt = Callable[[str], FollowAttempt | None]
Scan = Callable[[str], Awaitable[git_checkout.HostKeys]]


class StackFollowRpcs(ServicerBase):
    """Every RPC of stack_follows.proto."""

    def __init__(self, store: Store, running: RunningAttempt, scan: Scan = git_checkout.host_keys_of) -> None:
        super().__init__(store)
        self._running = running
        self._scan = scan

    async def FollowStack(self, request: FollowStackRequest) -> FollowStackResponse:
        """Store the settings, with the caller as the user whose rights the deploys have."""
        if refusal := next(refusals(request.spec), None):
            raise BadRequestError(refusal)
        name, is_change = request.spec.annotations.name, request.HasField("change")
        if not is_change:
            _check_server(request.spec.url, request.spec.host_keys)

        def decide(view: View, changes: ChangeSetBuilder) -> FollowStackResponse:
            require(view, ["update"], STACK.noun, name)
            if view.named(STACK, name) is None:
                require(view, ["create"], STACK.noun, name)
            _refuse_rehearsal(view)
            known = _find(view, name) if is_change else view.named(STACK_FOLLOW, name)
            preview_checks.refuse_own_settings(known)
            follow = StackFollow(id=new_id())
            if known is not None:
                follow = attempts.voided(known, "The settings were changed.", changes.now)
            follow.may_overwrite |= request.overwrite
            follow.accepts_missing = request.overwrite
            follow.spec.CopyFrom(_changed(request, follow.spec) if is_change else _completed(request, follow.spec))
            _check_settings(follow.spec)
            _require_secret(view, follow.spec.secret)
            preview_checks.admit_settings(view, known, follow.spec)
            user = view.named(USER, caller().id) if caller().is_person else None
            follow.user_id, follow.set_up_by = "" if user is None else user.id, caller().id
            has_previews = follow.spec.HasField("previews")
            is_approval = (request.overwrite or not is_change) and not has_previews
            del follow.skipped[:]
            follow.skipped_count = 0
            if has_previews:
                follow.reach.CopyFrom(reach_of_previews(view, follow.spec))
                _hand_on(view, changes, follow)
            elif cluster_version(view.cluster) >= Release(0, 8):
                follow.reach.CopyFrom(reach_of(view, name, None if is_approval else follow.reach))
            changes.followers.add(follow.id)
            response = FollowStackResponse()
            if is_change and known is not None and known.user_id != follow.user_id:
                response.warnings.append(f"Commits are now deployed with your rights, not those of {known.set_up_by}.")
            if is_change and follow.suspended:
                response.warnings.append(f"The change is stored, but following is suspended; {resumption(name).cli}.")
            else:
                follow = attempts.requested(follow)
                follow.approves_head = is_approval
            (changes.create if known is None else changes.update)(follow)
            return response

        return await write(self._store, request, FollowStackResponse, decide)

    async def SyncStack(self, request: SyncStackRequest) -> SyncStackResponse:
        """Ask the leader for an attempt."""

        def decide(view: View, changes: ChangeSetBuilder) -> SyncStackResponse:
            require(view, ["update"], STACK.noun, request.name)
            follow = _find(view, request.name)
            _refuse_rehearsal(view)
            if follow.suspended and not request.resume:
                cause = f"{follow.suspended} So {request.name} does not follow its repository for now"
                raise RefusedError(cause, resumption(request.name))
            changes.follow(attempts.requested(follow))
            for preview in previews_of(view, follow):
                if follow.suspended and preview.suspended == follow.suspended:  # by the same restore of the cluster
                    changes.follow(attempts.requested(_without_log(preview)))
            return SyncStackResponse()

        return await write(self._store, request, SyncStackResponse, decide)

    async def UnfollowStack(self, request: UnfollowStackRequest) -> UnfollowStackResponse:
        """Remove the follow, and leave its stack alone."""

        def decide(view: View, changes: ChangeSetBuilder) -> UnfollowStackResponse:
            require(view, ["update"], STACK.noun, request.name)
            end_follow(view, changes, _find(view, request.name))
            return UnfollowStackResponse()

        return await write(self._store, request, UnfollowStackResponse, decide)

    async def GetStackFollow(self, request: GetStackFollowRequest) -> GetStackFollowResponse:
        """Return one follow. Its log may show variables, so it is for those who may edit the stack."""
        view = await self._view()
        follow = _find(view, request.name)
        status, logged = status_of(view, follow), follow.attempt
        running = self._running(follow.id)
        if running is not None and running.number == follow.attempt.number:
            logged = running
            if status.state in (FollowStatus.STATE_UPDATING, FollowStatus.STATE_CURRENT):
                status.state = FollowStatus.STATE_DEPLOYING  # its last lines, with the warnings, are still to come
        if logged.log and grants(view).may("update", STACK.noun, request.name):
            status.follow.attempt.log, status.follow.attempt.log_offset = logged.log, logged.log_offset
        for preview in filter(sees(view), previews_of(view, follow)):
            whole = status_of(view, preview)
            brief = status.previews.add(stack=name_of(preview), branch=preview.spec.branch, state=whole.state)
            brief.reason = whole.reason
            brief.has_stack = view.named(STACK, brief.stack) is not None
            brief.attempt.CopyFrom(whole.follow.attempt)
        return GetStackFollowResponse(status=status)

    async def ListStackFollows(self, request: ListStackFollowsRequest) -> ListStackFollowsResponse:
        """Return the follows of the stacks that the caller may see."""
        view = await self._view(stale=request.stale)
        follows = sorted(filter(sees(view), view.stack_follows.values()), key=name_of)
        return ListStackFollowsResponse(follows=[status_of(view, follow) for follow in follows])

    async def ScanHostKeys(self, request: ScanHostKeysRequest) -> ScanHostKeysResponse:
        """Return the keys that the server of an ssh URL shows."""
        _check_server(request.url)
        _refuse_rehearsal(self._store.snapshot)
        if not git_checkout.is_ssh(request.url):
            return ScanHostKeysResponse()
        try:
            keys = await self._scan(request.url)
        except git_checkout.CheckoutError as error:
            raise RefusedError(str(error)) from None
        return ScanHostKeysResponse(host_keys=keys.text, fingerprints=keys.fingerprints)


def _find(view: View, name: str) -> StackFollow:
    follow = view.named(STACK_FOLLOW, name)
    if follow is None or not sees(view)(follow):
        raise NotFoundError(
            f"The stack {name[:80]!r} follows no repository",
            Remedy(
                action="Have the stack follow a repository first.",
                cli="set that up with 'swarm-cli stack follow STACK URL'",
                rpc="FollowStack",
            ),
        )
    return follow


def _hand_on(view: View, changes: ChangeSetBuilder, follow: StackFollow) -> None:
    """Give the follow's previews its new settings, and have those deployed again that are not suspended."""
    for preview in live_previews_of(view, follow):
        changed = with_settings(attempts.voided(preview, "The settings were changed.", changes.now), follow)
        changed.accepts_missing = follow.accepts_missing
        changes.follow(_without_log(changed if changed.suspended else attempts.requested(changed)))


def _without_log(preview: StackFollow) -> StackFollow:
    """Return a copy that fits into one commit with all other previews."""
    changed = copy_of(preview)
    if changed.attempt.log:
        changed.attempt.log_offset += len(changed.attempt.log)
        changed.attempt.log = ""
    return changed


def _refuse_dropped_variables(request: FollowStackRequest, earlier: FollowSpec) -> None:
    dropped = sorted(set(earlier.variables).difference(request.spec.variables, request.keep_variables))
    if dropped and not request.overwrite:
        raise RefusedError(
            f"The new settings lack variables that the follow has: {first_few(dropped)}",
            Remedy(
                action="Give them again, or allow it to overwrite the stack.",
                cli="give them again, or drop them with --overwrite",
                rpc="FollowStack",
                field="overwrite",
            ),
        )


def _refuse_omitted_sources(request: FollowStackRequest, earlier: FollowSpec) -> None:
    if (omitted := omitted_sources(earlier, request.spec)) and not request.overwrite:
        raise RefusedError(
            f"The new settings leave out {' and '.join(omitted)}, so other code could go live",
            Remedy(
                action="Give that again, or allow it to overwrite the stack.",
                cli="leave out the URL to change only what you name, or take the default with --overwrite",
                rpc="FollowStack",
                field="overwrite",
            ),
        )


def _changed(request: FollowStackRequest, earlier: FollowSpec) -> FollowSpec:
    """Return the earlier settings with the request's change."""
    if request.spec != FollowSpec(annotations=request.spec.annotations):
        raise BadRequestError("A change of single settings takes only the stack's name from the spec; omit the rest.")
    for name in request.change.remove_variables:
        if name not in earlier.variables:
            raise BadRequestError(f"The follow has no variable {name[:80]!r} to remove; check the name.")
    if request.change.previews.ListFields() and not earlier.HasField("previews"):
        raise BadRequestError("This follow makes no previews; give them a name of their own, with a URL and a pattern.")
    _check_server(earlier.url, request.change.host_keys)
    return with_change(earlier, request.change)


def _completed(request: FollowStackRequest, earlier: FollowSpec) -> FollowSpec:
    """Return the request's settings with what it keeps of the earlier ones."""
    _refuse_omitted_sources(request, earlier)
    _refuse_dropped_variables(request, earlier)
    spec = copy_of(request.spec)
    spec.annotations.CopyFrom(Annotations(name=request.spec.annotations.name))
    for name in request.keep_variables:
        if name not in earlier.variables:
            raise BadRequestError(f"The follow has no variable {name[:80]!r} to keep; give its value.")
        spec.variables.setdefault(name, earlier.variables[name])
    if not spec.host_keys and spec.url == earlier.url:
        spec.host_keys = earlier.host_keys
    return spec


def _check_settings(spec: FollowSpec) -> None:
    if refusal := next(refusals(spec), None):
        raise BadRequestError(refusal)
    if git_checkout.is_ssh(spec.url) and not spec.host_keys:
        raise BadRequestError(
            "An ssh server is trusted only with its host key",
            Remedy(action="Fetch and confirm the host key.", cli="give it with --host-key", rpc="ScanHostKeys"),
        )


def _require_secret(view: View, name: str) -> None:
    """Refuse a secret that a service of the caller could not use either: the repository's server gets it."""
    if not name:
        return
    for need in needs_to_use(view, name):
        require(view, [need.verb], need.kind, need.name)
    if view.named(SECRET, name) is None:
        raise NotFoundError(
            f"There is no secret {name[:80]!r}",
            Remedy(
                action="Create a secret with the key or the token first.",
                cli="store the key or the token with 'swarm-cli secret create NAME FILE'",
                rpc="CreateSecret",
            ),
        )


def _check_server(url: str, host_keys: str = "") -> None:
    try:
        git_checkout.check_url(url)
        if host_keys:
            git_checkout.parse_host_keys(host_keys)
    except git_checkout.CheckoutError as error:
        raise BadRequestError(str(error)) from None


def _refuse_rehearsal(view: View) -> None:
    if is_rehearsal(view):
        raise RefusedError(f"This cluster is a rehearsal, which follows no repository: {GO_LIVE}.")
