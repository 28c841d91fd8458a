"""What the wait, the listing and the history say of a world's latest deploy, and whether they agree."""

from contextvars import copy_context
from typing import NamedTuple

from swarm_api.control_pb2 import (
    GetRequest,
    GetStackHistoryResponse,
    ListRequest,
    ListServicesResponse,
    ServiceProgress,
    WaitServicesRequest,
    WaitServicesResponse,
)
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import StackRevision
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.core.orchestrate.verdicts.stack_outcome import request_of
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.data_safety.manager import WorldStore
from tests.data_safety.oracle import require

_WAITING, _CONVERGED = ServiceProgress.VERDICT_WAITING, ServiceProgress.VERDICT_CONVERGED


class Answers(NamedTuple):
    listing: ListServicesResponse
    history: GetStackHistoryResponse
    wait: WaitServicesResponse
    had_succeeded: bool = False  # the leader has recorded that before


def ask(world, method, request):
    """Call an RPC that answers at once. It needs no event loop, so it works at any moment of a history."""

    def as_admin():
        set_caller(LOCAL_ADMIN, method)
        try:
            getattr(ControlRpcs(WorldStore(world), []), method)(request).send(None)
        except StopIteration as answered:
            return answered.value
        raise AssertionError(f"{method} waits")

    return copy_context().run(as_admin)


def answers_of(world):
    listing = ask(world, "ListServices", ListRequest())
    stack = min(world.snapshot.stacks.values(), key=name_of, default=None)
    if stack is None or not stack.history:
        return Answers(listing, GetStackHistoryResponse(), WaitServicesResponse())
    history = ask(world, "GetStackHistory", GetRequest(id=stack.id))
    names = [spec.annotations.name for spec in request_of(stack.history[0]).services]
    wait = WaitServicesRequest(services=names, since_version=history.revisions[0].version, max_wait={})
    had_succeeded = stack.history[0].outcome == StackRevision.OUTCOME_SUCCEEDED
    return Answers(listing, history, ask(world, "WaitServices", wait), had_succeeded)


def check_agreement(answers):
    """An answer may still be open while another is final, but no failure is hidden from one of the three."""
    if answers.history.revisions:
        _check_listing(answers)
        _check_history(answers)


def _check_listing(answers):
    for name, service in answers.wait.services.items():
        waited, listed = answers.wait.progress[name], answers.listing.progress[service.id]
        is_of_other_spec = waited.superseded or waited.verdict == waited.VERDICT_ROLLED_BACK
        awaits_removals = waited.verdict == _WAITING and "about to be removed" in waited.reason
        says = f"{name} is {_named(waited)} for the wait, and {_named(listed)} in the listing"
        require(is_of_other_spec or awaits_removals or waited.verdict == listed.verdict, "wait and listing", says)


def _check_history(answers):
    latest, waits = answers.history.revisions[0], answers.wait.progress
    says = f"the history says {StackRevision.Outcome.Name(latest.outcome)}, and the wait "
    says += str({name: _named(waited) for name, waited in waits.items()})
    if any(waited.superseded for waited in waits.values()):  # a user has changed a service since
        return
    if all(waited.verdict == _CONVERGED for waited in waits.values()):
        require(latest.outcome != latest.OUTCOME_FAILED, "a success is no failure", says)
    # What happens after a revision has succeeded is not its outcome.
    if not answers.had_succeeded:
        has_failed = any(_is_failure(waits[name], service) for name, service in answers.wait.services.items())
        require(not has_failed or latest.outcome == latest.OUTCOME_FAILED, "a failure is recorded", says)


def _is_failure(waited, service):
    if waited.verdict == waited.VERDICT_UPDATE_PAUSED:
        return service.update_status.failed
    return waited.verdict in (waited.VERDICT_FAILED, waited.VERDICT_ROLLED_BACK)


def _named(progress):
    return f"{ServiceProgress.Verdict.Name(progress.verdict)} ({progress.reason})"
