"""Join tokens with an end or a number of uses, as users see them."""

from datetime import timedelta

from swarm_api.ca_pb2 import (
    CreateJoinTokenRequest,
    CreateJoinTokenResponse,
    IssueUserCertificateRequest,
    ListJoinTokensRequest,
    ListJoinTokensResponse,
    RemoveJoinTokenRequest,
    RemoveJoinTokenResponse,
)
from swarm_api.objects_pb2 import Cluster, LimitedToken
from swarm_api.security.identity import utc_now
from swarm_api.types_pb2 import Remedy

from swarm_manager.ca import limited_tokens, printed_tokens
from swarm_manager.control.writes import write
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import duration_ns, timestamp
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder, now_timestamp
from swarm_manager.store.managers import cluster_of, peers


class JoinTokenRpcs(ServicerBase):
    """CreateJoinToken, ListJoinTokens, RemoveJoinToken."""

    async def CreateJoinToken(self, request: CreateJoinTokenRequest) -> CreateJoinTokenResponse:
        """Make a token that ends by itself."""
        refuse_without_time(request, "a join token")
        if request.HasField("uses") and not request.uses:
            raise BadRequestError("a join token must have at least one use")

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> CreateJoinTokenResponse:
            changed = copy_of(cluster_of(snapshot))
            limited_tokens.drop_used_up(changed.root_ca, timestamp(changes.wall_ns))
            if len(changed.root_ca.limited_tokens) >= limited_tokens.MAX_TOKENS:
                raise RefusedError(
                    f"There are {limited_tokens.MAX_TOKENS} join tokens already",
                    Remedy(
                        action="Remove some join tokens.",
                        cli="remove some with 'swarm-cli join-token rm'",
                        rpc="RemoveJoinToken",
                    ),
                )
            made, text = limited_tokens.create(
                changed.root_ca,
                request.role,
                utc_now(),
                _validity(request, changed),
                request.uses if request.HasField("uses") else None,
            )
            changes.update(changed)
            return CreateJoinTokenResponse(
                token=_shown(made), text=text, manager_addresses=[peer.address for peer in peers(self._store.raft)]
            )

        return await write(self._store, request, CreateJoinTokenResponse, decide)

    async def ListJoinTokens(self, request: ListJoinTokensRequest) -> ListJoinTokensResponse:
        """The tokens that still admit someone."""
        root = copy_of(cluster_of(await self._view()).root_ca)
        limited_tokens.drop_used_up(root, now_timestamp())
        return ListJoinTokensResponse(tokens=[_shown(token) for token in root.limited_tokens])

    async def RemoveJoinToken(self, request: RemoveJoinTokenRequest) -> RemoveJoinTokenResponse:
        """Make a token invalid at once."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RemoveJoinTokenResponse:
            changed = copy_of(cluster_of(snapshot))
            tokens = changed.root_ca.limited_tokens
            found = next((number for number, token in enumerate(tokens) if token.id == request.id), None)
            if found is None:
                raise NotFoundError(
                    f"there is no join token {request.id!r}",
                    Remedy(
                        action="Choose one of the existing join tokens.",
                        cli="'swarm-cli join-token ls' lists them",
                        rpc="ListJoinTokens",
                    ),
                )
            del tokens[found]
            changes.update(changed)
            return RemoveJoinTokenResponse()

        return await write(self._store, request, RemoveJoinTokenResponse, decide)


def refuse_without_time(request: CreateJoinTokenRequest | IssueUserCertificateRequest, what: str) -> None:
    """Raise BadRequestError when the request asks for something that would end at once."""
    if request.HasField("valid_for") and duration_ns(request.valid_for) <= 0:
        raise BadRequestError(f"{what} must be valid for some time, such as 2h")


def _validity(request: CreateJoinTokenRequest, cluster: Cluster) -> timedelta | None:
    if request.HasField("valid_for"):
        return request.valid_for.ToTimedelta()
    if request.HasField("uses") and not printed_tokens.have_ends(cluster):
        return None
    return printed_tokens.VALIDITY


def _shown(token: LimitedToken) -> LimitedToken:
    shown = copy_of(token)
    shown.ClearField("anchor_pem")
    return shown
