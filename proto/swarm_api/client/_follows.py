"""Stacks that follow git repositories, as `client.follows`."""

from collections.abc import Callable, Mapping, Sequence

from swarm_api.client._polling import poll
from swarm_api.client.channel import ManagerConnection
from swarm_api.follow_state_pb2 import FollowSpec, PreviewSpec
from swarm_api.ids import new_id
from swarm_api.stack_follows_pb2 import (
    FollowChange,
    FollowStackRequest,
    FollowStatus,
    GetStackFollowRequest,
    ListStackFollowsRequest,
    ScanHostKeysRequest,
    ScanHostKeysResponse,
    SyncStackRequest,
    UnfollowStackRequest,
)
from swarm_api.stack_follows_pb2_grpc import StackFollowsStub
from swarm_api.types_pb2 import Annotations

_SCAN_S = 45.0  # leaves room for the leader's wait for a silent server


class Follows:
    """The cluster deploys each new head of a branch, with the rights of the user who set that up."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def follow(
        self,
        stack: str,
        url: str,
        *,
        branch: str = "",
        path: str = "",
        variables: Mapping[str, str] | None = None,
        secret: str = "",
        host_keys: str = "",
        overwrite: bool = False,
        branches: str = "",
        limit: int = 0,
        allow: Sequence[str] = (),
    ) -> Sequence[str]:
        """Have a stack follow a repository, or replace its settings. Return the warnings, without waiting.

        With `branches`, such as `preview/*`, each matching branch gets a preview, up to `limit`. Previews may use what
        `allow` names, such as `secret:NAME`.
        """
        spec = FollowSpec(
            annotations=Annotations(name=stack),
            url=url,
            branch=branch,
            path=path,
            variables=variables,
            secret=secret,
            host_keys=host_keys,
            previews=PreviewSpec(branches=branches, limit=limit, allowed=allow) if branches or limit or allow else None,
        )
        request = FollowStackRequest(spec=spec, overwrite=overwrite, request_id=new_id())
        return self._connection.call_on(lambda channel: StackFollowsStub(channel).FollowStack, request).warnings

    def change(self, stack: str, change: FollowChange, *, overwrite: bool = False) -> Sequence[str]:
        """Change single settings, and keep the others. Return the warnings, without waiting."""
        spec = FollowSpec(annotations=Annotations(name=stack))
        request = FollowStackRequest(spec=spec, change=change, overwrite=overwrite, request_id=new_id())
        return self._connection.call_on(lambda channel: StackFollowsStub(channel).FollowStack, request).warnings

    def sync(self, stack: str, *, resume: bool = False) -> None:
        """Have the head deployed now, also if it has failed, and do not wait. A suspended follow needs `resume`."""
        request = SyncStackRequest(name=stack, resume=resume, request_id=new_id())
        self._connection.call_on(lambda channel: StackFollowsStub(channel).SyncStack, request)

    def unfollow(self, stack: str) -> None:
        """End following, and leave the stack running."""
        request = UnfollowStackRequest(name=stack, request_id=new_id())
        self._connection.call_on(lambda channel: StackFollowsStub(channel).UnfollowStack, request)

    def get(self, stack: str) -> FollowStatus:
        """Return a stack's follow with the log of its last attempt. Raises NotFoundError if it has none."""
        request = GetStackFollowRequest(name=stack)
        return self._connection.call_on(lambda channel: StackFollowsStub(channel).GetStackFollow, request).status

    def list(self, *, stale: bool = False) -> Sequence[FollowStatus]:
        """Return all follows, without logs."""
        request = ListStackFollowsRequest(stale=stale)
        return self._connection.call_on(lambda channel: StackFollowsStub(channel).ListStackFollows, request).follows

    def scan_host_keys(self, url: str) -> ScanHostKeysResponse:
        """Return the keys that an ssh server shows to the leader. Confirm their fingerprints before you use them."""
        request = ScanHostKeysRequest(url=url)
        return self._connection.call_on(
            lambda channel: StackFollowsStub(channel).ScanHostKeys, request, budget_s=_SCAN_S, attempt_s=_SCAN_S
        )

    def wait(self, stack: str, on_output: Callable[[str], object] = len) -> FollowStatus:
        """Wait until the attempt that was asked for has ended, and pass on its log. The services may still update."""
        number = shown = 0
        statuses = poll(lambda: self.get(stack), patient=self._connection)
        while True:
            status = next(statuses)
            attempt = status.follow.attempt
            is_earlier = status.follow.is_requested or status.follow.HasField("fault")
            if not is_earlier:
                if attempt.number != number:
                    number, shown = attempt.number, 0
                if text := attempt.log[max(shown - attempt.log_offset, 0) :]:
                    on_output(text)
                shown = max(shown, attempt.log_offset + len(attempt.log))
            if status.state not in (FollowStatus.STATE_CHECKING, FollowStatus.STATE_DEPLOYING):
                return status
