"""The Python client of a Raftswarm cluster: synchronous, typed, and tolerant of failing managers.

    from swarm_api.client import Client, replicated

    with Client.connect(context="prod") as client:
        service = client.services.create(replicated("web", "nginx:1", replicas=3))
        client.wait_converged(service.id, timeout_s=60)
        for task in client.tasks.list(service="web"):
            print(task.slot, task.node_id, task.status.state)

Objects are the API's protobuf messages (swarm_api.objects_pb2), specs are swarm_api.specs_pb2.  Every write
carries a request id, so it is retried safely on another manager.  Errors are in swarm_api.client.errors.
A client is not thread-safe.
"""

import contextlib
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from functools import cached_property
from importlib import import_module
from types import TracebackType
from typing import TYPE_CHECKING, Self

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from swarm_api.audit_pb2 import ReadAuditRequest
from swarm_api.backup_pb2 import BackupHead
from swarm_api.ca_pb2 import (
    CreateJoinTokenRequest,
    CreateJoinTokenResponse,
    CreateLoginLinkRequest,
    CreateLoginLinkResponse,
    GetCaRotationRequest,
    GetCaRotationResponse,
    IssueUserCertificateRequest,
    IssueUserCertificateResponse,
    ListJoinTokensRequest,
    RemoveJoinTokenRequest,
    RevokeUserCertificateRequest,
    RotateCaRequest,
    SetPasswordRequest,
)
from swarm_api.ca_pb2_grpc import CaStub
from swarm_api.client import resources
from swarm_api.client.access import Access, find_access
from swarm_api.client.channel import CALL_BUDGET_S, ManagerConnection, answers_of
from swarm_api.client.context_renewal import is_outdated, renew
from swarm_api.client.errors import ClientError
from swarm_api.client.streams import TIMEOUT_S, read_audit, read_backup, read_events
from swarm_api.containers_pb2 import LogSelection
from swarm_api.control_pb2 import (
    Filter,
    GetAccessRequest,
    GetAccessResponse,
    GetClusterRequest,
    GetInfoRequest,
    GetInfoResponse,
    GetJoinTokensRequest,
    GetJoinTokensResponse,
    GetUnlockKeyRequest,
    UnlockRequest,
    UpdateClusterRequest,
)
from swarm_api.events_pb2 import ClusterEvent, EventFilter, ReadEventsRequest
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Cluster, LimitedToken, OidcConfig, Service
from swarm_api.oidc_pb2 import GetOidcRequest, GetOidcResponse, SetOidcRequest
from swarm_api.oidc_pb2_grpc import OidcStub
from swarm_api.specs_pb2 import ClusterSpec, ContainerSpec, ServiceSpec, TaskSpec
from swarm_api.types_pb2 import Annotations, NodeRole

__all__ = ["Client", "Convergence", "LogOptions", "LogSelection", "Watch", "replicated"]

# These are imported when they are used: every command of swarm-cli would wait for them.
if TYPE_CHECKING:
    from swarm_api.client._follows import Follows
    from swarm_api.client._log_drain import LogDrain
    from swarm_api.client._reboots import Reboots
    from swarm_api.client.alerts import Alerts
    from swarm_api.client.backup_targets import BackupTargets
    from swarm_api.client.backups import Backups
    from swarm_api.client.certificates import Certificates
    from swarm_api.client.containers import Containers
    from swarm_api.client.floating_addresses import FloatingAddresses
    from swarm_api.client.images import Images
    from swarm_api.client.log_merge import LogOptions
    from swarm_api.client.log_stream import LogStream
    from swarm_api.client.node_changes import NodeChanges
    from swarm_api.client.registries import Registries
    from swarm_api.client.removal import Removals
    from swarm_api.client.restores import Restores
    from swarm_api.client.routes import Routes
    from swarm_api.client.upgrade import Upgrade
    from swarm_api.client.volumes import Volumes
    from swarm_api.client.waiting import Convergence
    from swarm_api.client.watch import Watch
    from swarm_api.doctor_pb2 import CheckList
    from swarm_api.overview_pb2 import OverviewChange
else:

    def __getattr__(name):
        if module := {"Convergence": "waiting", "LogOptions": "log_merge", "Watch": "watch"}.get(name):
            return getattr(import_module(f"swarm_api.client.{module}"), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def replicated(
    name: str,
    image: str,
    *,
    replicas: int = 1,
    args: Sequence[str] = (),
    env: Mapping[str, str] | None = None,
    routes: Sequence[str] = (),
) -> ServiceSpec:
    """The spec of a replicated service; set further fields as needed. `routes` are written as for `--route`."""
    from swarm_api.files.bounded_file import read_bounded
    from swarm_api.routing._pages import with_error_page
    from swarm_api.syntax.routes import parse_route

    spec = ServiceSpec(
        annotations=Annotations(name=name),
        task=TaskSpec(
            container=ContainerSpec(
                image=image, args=args, env=[f"{key}={value}" for key, value in (env or {}).items()]
            )
        ),
    )
    spec.replicated.replicas = replicas
    spec.routes.extend(with_error_page(parse_route(text), read_bounded) for text in routes)
    return spec


_GO_LIVE_S = 600.0  # the leader reads the backup targets first
_PROVIDER_BUDGET_S = 45.0  # leaves room for an attempt that outlasts the leader's wait for an identity provider


class Client:
    """A connection to whichever manager answers.

    `services`, `nodes`, `tasks`, `containers`, `images`, `networks`, `volumes`, `secrets`, `configs`, `stacks`,
    `users`, `groups` and `roles` have the requests for each kind, `upgrade` the steps of an upgrade.
    Every request raises NoManagerError when no manager has answered within the budget (4 s), and a
    RequestError when a manager refuses.
    """

    def __init__(self, access: Access, *, budget_s: float = CALL_BUDGET_S, stale: bool = False) -> None:
        self._access = access
        self._budget_s = budget_s
        self._stale = stale
        self.connection = ManagerConnection(access.endpoints, budget_s=budget_s, stale=stale)
        self.connection.on_answer = self._renew_if_outdated
        self._is_renewing = False
        self._reported_rollbacks: dict[str, int] = {}
        self.services = resources.Services(self.connection)
        self.rebalancing = resources.Rebalancing(self.connection)
        self.nodes = resources.Nodes(self.connection)
        self.tasks = resources.Tasks(self.connection)
        self.networks = resources.Networks(self.connection)
        self.secrets = resources.Secrets(self.connection)
        self.configs = resources.Configs(self.connection)
        self.stacks = resources.Stacks(self.connection)
        self.users = resources.Users(self.connection)
        self.groups = resources.Groups(self.connection)
        self.roles = resources.Roles(self.connection)

    @cached_property
    def containers(self) -> "Containers":
        """Requests into the containers of tasks."""
        from swarm_api.client.containers import Containers

        return Containers(self.connection)

    @cached_property
    def node_changes(self) -> "NodeChanges":
        """Changes of nodes that take tasks down."""
        from swarm_api.client.node_changes import NodeChanges

        return NodeChanges(self.connection)

    @cached_property
    def removals(self) -> "Removals":
        """Requests that take projects down and delete volumes."""
        from swarm_api.client.removal import Removals

        return Removals(self.connection)

    @cached_property
    def alerts(self) -> "Alerts":
        """Requests about alerts and their channels."""
        from swarm_api.client.alerts import Alerts

        return Alerts(self.connection)

    @cached_property
    def log_drain(self) -> "LogDrain":
        """Requests about the log drain."""
        from swarm_api.client._log_drain import LogDrain

        return LogDrain(self.connection)

    @cached_property
    def reboots(self) -> "Reboots":
        """Requests for a rolling reboot."""
        from swarm_api.client._reboots import Reboots

        return Reboots(self.connection)

    @cached_property
    def follows(self) -> "Follows":
        """Requests about stacks that follow git repositories."""
        from swarm_api.client._follows import Follows

        return Follows(self.connection)

    @cached_property
    def floating_addresses(self) -> "FloatingAddresses":
        """Requests about floating addresses."""
        from swarm_api.client.floating_addresses import FloatingAddresses

        return FloatingAddresses(self.connection)

    @cached_property
    def backups(self) -> "Backups":
        """Requests about the backups of volumes and data folders."""
        from swarm_api.client.backups import Backups

        return Backups(self.connection)

    @cached_property
    def restores(self) -> "Restores":
        """Requests about restores from backup targets."""
        from swarm_api.client.restores import Restores

        return Restores(self.connection)

    @cached_property
    def backup_targets(self) -> "BackupTargets":
        """Requests about the places that backups go to."""
        from swarm_api.client.backup_targets import BackupTargets

        return BackupTargets(self.connection)

    @cached_property
    def registries(self) -> "Registries":
        """Requests that a node makes to a registry."""
        from swarm_api.client.registries import Registries

        return Registries(self.connection)

    @cached_property
    def certificates(self) -> "Certificates":
        """Requests about the certificates of routes."""
        from swarm_api.client.certificates import Certificates

        return Certificates(self.connection)

    @cached_property
    def routes(self) -> "Routes":
        """Requests about HTTP routes."""
        from swarm_api.client.routes import Routes

        return Routes(self.connection)

    @cached_property
    def images(self) -> "Images":
        """Requests about the images on the nodes."""
        from swarm_api.client.images import Images

        return Images(self.connection)

    @cached_property
    def volumes(self) -> "Volumes":
        """Requests about volumes and their data."""
        from swarm_api.client.volumes import Volumes

        return Volumes(self.connection)

    @cached_property
    def upgrade(self) -> "Upgrade":
        """The steps of an upgrade."""
        from swarm_api.client.upgrade import Upgrade

        return Upgrade(self.connection)

    @classmethod
    def connect(
        cls,
        managers: Sequence[str] = (),
        *,
        context: str | None = None,
        token: str | None = None,
        state_dir: str | None = None,
        run_dir: str | None = None,
        budget_s: float = CALL_BUDGET_S,
        stale: bool = False,
    ) -> "Client":
        """A client for the cluster that the arguments, the environment or this node name (see swarm_api.client.access).

        `token` is what `swarm-cli token create` prints; it outranks every variable.
        With `stale`, any manager answers reads from its local state, which works without a quorum but may be outdated.
        Nothing is sent yet.  AccessError when no address or no certificate is known.
        """
        access = find_access(managers, context, state_dir=state_dir, run_dir=run_dir, token=token)
        return cls(access, budget_s=budget_s, stale=stale)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection; the next request opens it again."""
        self.connection.close()

    def _renew_if_outdated(self) -> None:
        """Renew the context's certificate while the cluster's CA is replaced; else it would be locked out."""
        context = self._access.context
        if self._is_renewing or context is None or not is_outdated(self.connection):
            return
        self._is_renewing = True
        with contextlib.suppress(ClientError, OSError):  # the request itself was answered; the next one tries again
            endpoints = renew(self.connection, context)
            self.connection.use(endpoints)
            self._access = Access(endpoints, context)
        self._is_renewing = False

    def info(self, *, stale: bool = False) -> GetInfoResponse:
        """The cluster's managers and counts; `stale`: from one manager's local state, which works without a quorum."""
        return self.connection.call(lambda stub: stub.GetInfo, GetInfoRequest(stale=stale))

    def overview(self) -> "OverviewChange":
        """Return the rows and problems that the web page shows now."""
        from swarm_api.client._overview import read_overview

        self.info(stale=True)  # finds a manager, which needs no quorum for this
        return read_overview(self.connection)

    def cluster(self) -> Cluster:
        """The cluster's settings, without its keys."""
        return self.connection.call(lambda stub: stub.GetCluster, GetClusterRequest()).cluster

    def edit_cluster(
        self, change: Callable[[ClusterSpec], None], *, on_warning: Callable[[str], None] = lambda _: None
    ) -> Cluster:
        """Read, change and write the settings; retried after a conflict, so `change` may run several times."""

        def write(cluster: Cluster, spec: ClusterSpec) -> Cluster:
            request = UpdateClusterRequest(version=cluster.meta.version, spec=spec, request_id=new_id())
            response = self.connection.call(lambda stub: stub.UpdateCluster, request)
            for warning in response.warnings:
                on_warning(warning)
            return response.cluster

        return resources.edit(self.cluster, change, write)

    def access(self, user: str = "", verb: str = "", kind: str = "", name: str = "") -> GetAccessResponse:
        """What the user may do (empty: you), and whether that includes `verb` on the object of this kind and name."""
        request = GetAccessRequest(user=user, verb=verb, kind=kind, name=name)
        return self.connection.call(lambda stub: stub.GetAccess, request)

    def join_tokens(self) -> GetJoinTokensResponse:
        """The join tokens, which end within a day, and the managers' addresses."""
        return self.connection.call(lambda stub: stub.GetJoinTokens, GetJoinTokensRequest())

    def rotate_join_token(self, *, worker: bool = False, manager: bool = False) -> GetJoinTokensResponse:
        """Replace join tokens; the old ones become invalid."""
        request = UpdateClusterRequest(rotate_worker_token=worker, rotate_manager_token=manager, request_id=new_id())
        self.connection.call(lambda stub: stub.UpdateCluster, request)
        return self.join_tokens()

    def unlock_key(self) -> str:
        """The key that unlocks managers after a start; empty when autolock is off."""
        return self.connection.call(lambda stub: stub.GetUnlockKey, GetUnlockKeyRequest()).unlock_key

    def rotate_unlock_key(self) -> str:
        """Replace the unlock key; returns the new one.  Managers that are off still need the old one once."""
        request = UpdateClusterRequest(rotate_unlock_key=True, request_id=new_id())
        self.connection.call(lambda stub: stub.UpdateCluster, request)
        return self.unlock_key()

    def go_live(self) -> list[str]:
        """Turn a rehearsal into the real cluster, and return warnings.

        PreconditionError if it is none, or if its targets have newer backups than its data.
        """
        request = UpdateClusterRequest(go_live=True, request_id=new_id())
        self.connection.cluster_version()  # without a manager, this fails in the usual time
        response = self.connection.call(lambda stub: stub.UpdateCluster, request, _GO_LIVE_S, attempt_s=_GO_LIVE_S)
        return list(response.warnings)

    def unlock(self, unlock_key: str) -> None:
        """Unlock the local manager; PreconditionError when it is not locked."""
        self.connection.call(lambda stub: stub.Unlock, UnlockRequest(unlock_key=unlock_key))

    def user_certificate(
        self, csr_pem: bytes, user: str, purpose: str, valid_for: Duration | None = None
    ) -> IssueUserCertificateResponse:
        """Issue a user's certificate (empty: yours); returns it with the CA's and the managers' addresses."""
        request = IssueUserCertificateRequest(
            csr_pem=csr_pem, name=user, purpose=purpose, valid_for=valid_for, request_id=new_id()
        )
        return self.connection.call_on(lambda channel: CaStub(channel).IssueUserCertificate, request)

    def set_password(self, user: str, password_hash: str) -> None:
        """Set a user's password by its hash (`swarm_api.security.password`); an empty one removes it."""
        request = SetPasswordRequest(user=user, password_hash=password_hash, request_id=new_id())
        self.connection.call_on(lambda channel: CaStub(channel).SetPassword, request)

    def login_link(self, user: str = "") -> CreateLoginLinkResponse:
        """Make a one-time link to the web page for yourself. Root on a manager may name any user."""
        request = CreateLoginLinkRequest(user=user)
        return self.connection.call_on(lambda channel: CaStub(channel).CreateLoginLink, request)

    def oidc(self) -> GetOidcResponse:
        """Return the settings of single sign-on, without the client secret."""
        return self.connection.call_on(lambda channel: OidcStub(channel).GetOidc, GetOidcRequest())

    def set_oidc(self, config: OidcConfig | None, *, keep_client_secret: bool = False, version: int = 0) -> None:
        """Replace the settings of single sign-on; None turns it off. `version` is that of the settings as read."""
        request = SetOidcRequest(
            config=config, keep_client_secret=keep_client_secret, version=version, request_id=new_id()
        )
        self.connection.call_on(lambda channel: OidcStub(channel).SetOidc, request, _PROVIDER_BUDGET_S)

    def revoke_certificate(self, fingerprint: str) -> str:
        """Revoke a certificate or token, by its fingerprint or a unique prefix; returns its user's name."""
        request = RevokeUserCertificateRequest(fingerprint=fingerprint, request_id=new_id())
        return self.connection.call_on(lambda channel: CaStub(channel).RevokeUserCertificate, request).user

    def create_join_token(
        self, role: "NodeRole.ValueType", *, valid_for_s: float | None = None, uses: int | None = None
    ) -> CreateJoinTokenResponse:
        """Make a join token that expires, by default after a day; its text is not shown again."""
        request = CreateJoinTokenRequest(role=role, uses=uses, request_id=new_id())
        if valid_for_s is not None:
            request.valid_for.FromTimedelta(timedelta(seconds=valid_for_s))
        return self.connection.call_on(lambda channel: CaStub(channel).CreateJoinToken, request)

    def limited_join_tokens(self) -> list[LimitedToken]:
        """The join tokens with an expiry or a number of uses, without their texts."""
        request = ListJoinTokensRequest()
        return list(self.connection.call_on(lambda channel: CaStub(channel).ListJoinTokens, request).tokens)

    def remove_join_token(self, token_id: str) -> None:
        """Make such a token invalid."""
        request = RemoveJoinTokenRequest(id=token_id, request_id=new_id())
        self.connection.call_on(lambda channel: CaStub(channel).RemoveJoinToken, request)

    def rotate_ca(self, *, force: bool = False) -> None:
        """Begin to replace the cluster's CA; `force`: without waiting for nodes that are down."""
        request = RotateCaRequest(force=force, request_id=new_id())
        self.connection.call_on(lambda channel: CaStub(channel).RotateCa, request)

    def ca_rotation(self) -> GetCaRotationResponse:
        """How far the replacement of the CA is."""
        return self.connection.call_on(lambda channel: CaStub(channel).GetCaRotation, GetCaRotationRequest())

    def _find_manager(self) -> None:
        """Find a manager for a stream, or raise an error that says why there is none.

        It asks what everyone may ask: a user may have the permission for the stream alone.
        """
        if self._stale:
            self.info()
        else:
            self.access()

    def backup(self) -> tuple[BackupHead, Iterator[bytes]]:
        """The whole state, with every write acknowledged before the call: its header, and its bytes in chunks.

        It holds every secret and the CA's key in plain text: encrypt it with `swarm_api.security.backup_file`.  The
        iterator raises NoManagerError when the manager stops in the middle: then start again.
        """
        self._find_manager()
        return read_backup(self.connection.stub(self.connection.current()))

    def check_nodes(self, nodes: Iterable[str] = ()) -> "Iterator[CheckList]":
        """The checks of `swarm-cli doctor` on these nodes, or on all, one node at a time."""
        from swarm_api.doctor_pb2 import CheckNodesRequest
        from swarm_api.doctor_pb2_grpc import DoctorStub

        self.nodes.list()  # finds a manager that answers, or says why none does
        stub = DoctorStub(self.connection.current_channel())
        return answers_of(stub.CheckNodes(CheckNodesRequest(nodes=nodes)))

    def audit(
        self,
        *,
        since: datetime | None = None,
        until: datetime | None = None,
        user: str = "",
        kind: str = "",
        name: str = "",
        failed: bool = False,
        follow: bool = False,
    ) -> Iterator[bytes]:
        """The records of the audit log that match, oldest first, each a JSON object on one line.

        With `follow`, new ones as they come; after a manager failed, another one continues.
        """
        request = ReadAuditRequest(user=user, kind=kind, name=name, failed=failed, follow=follow, stale=self._stale)
        for field, moment in ((request.since, since), (request.until, until)):
            if moment is not None:
                field.FromDatetime(moment)
        self._find_manager()
        return read_audit(self.connection, request)

    def logs(
        self,
        selection: LogSelection,
        options: "LogOptions | None" = None,
        *,
        on_problem: Callable[[str], None] = lambda _: None,
    ) -> "LogStream":
        """What the tasks of services or of a stack print, in the order of time; see `LogStream`.

        for lines in client.logs(LogSelection(services=["web"]), LogOptions(tail=100)):
            for line in lines:
                print(line.source.slot, line.text.decode(errors="replace"))
        """
        from swarm_api.client.log_merge import LogOptions
        from swarm_api.client.log_stream import LogStream

        self._find_manager()
        return LogStream(self.connection, selection, options or LogOptions(), on_problem)

    def events(
        self,
        *,
        since: datetime | None = None,
        until: datetime | None = None,
        filter: EventFilter | None = None,  # noqa: A002 - the field's name in the API
        on_gap: Callable[[Timestamp], None] = lambda _: None,
    ) -> Iterator[ClusterEvent]:
        """What happened in the cluster since a time (None: from now on), and what happens until another (None: no end).

        Each event comes once, in order; after a manager failed, another one continues.  `on_gap` is called with the
        time of the oldest event that the managers keep when earlier ones were asked for.
        """
        request = ReadEventsRequest(filter=filter, stale=self._stale)
        for field, moment in ((request.since, since), (request.until, until)):
            if moment is not None:
                field.FromDatetime(moment)
        self._find_manager()
        return read_events(self.connection, request, on_gap)

    def watch(
        self,
        kinds: Iterable[str] = (),
        *,
        resume_from: int = 0,
        filter: Filter | None = None,  # noqa: A002 - the field's name in the API
        timeout_s: float = TIMEOUT_S,
    ) -> "Watch":
        """Changes from now on, or after version `resume_from`, of these kinds (`service`, `task`, ...; none: all).

        Iterate over it; it reconnects when a manager fails.  `close` it when done.
        """
        from swarm_api.client.watch import Watch

        connection = ManagerConnection(self._access.endpoints, budget_s=self._budget_s)
        return Watch(connection, kinds, resume_from=resume_from, filter=filter, timeout_s=timeout_s)

    @property
    def written_version(self) -> int:
        """The version of this client's latest write to services, for `wait_converged`; 0 if none is known."""
        return self.connection.written_version

    def wait_converged(
        self,
        services: Service | str | Sequence[Service | str],
        *,
        timeout_s: float | None = None,
        stable_s: float = 0.0,
        on_progress: "Callable[[list[Convergence]], None] | None" = None,
        since_version: int = 0,
        after_proofs: bool = False,
        until_dead_end: bool = False,
        until: str = "",
    ) -> "list[Convergence]":
        """Wait until the services (objects, ids or names) have converged, with tasks that ran for `stable_s` seconds.

        A task that replaces a crashed one has to run for at least 5 seconds.  `on_progress` is called with the
        services' progress after every change.  Raises NotConvergedError after `timeout_s` seconds (None: never),
        UpdateStoppedError when an update is paused or rolled back, and TasksFailedError.  Paused tasks are not waited
        for: their service is returned with `paused` set and `done` false.

        `since_version` is the version of the write to judge; by default it is each service's latest write.  With
        `after_proofs`, the limited time that the manager gives new tasks to listen is added to `timeout_s`.  With
        `until_dead_end`, NotConvergedError comes as soon as an image is refused, or a program crashes at every start.
        `until` is "started" or "working" for the waits of `docker compose up -d` and `--wait`.
        """
        from swarm_api.client.waiting import follow, past_reported_rollbacks, until_converged

        wanted = [services] if isinstance(services, (Service, str)) else services
        ids = [service.id if isinstance(service, Service) else self.services.get(service).id for service in wanted]
        if not ids:
            return []
        limit_s = math.inf if timeout_s is None else timeout_s
        answers = follow(self.connection, ids, limit_s, stable_s, since_version, until)
        answers = past_reported_rollbacks(answers, self._reported_rollbacks, may_skip=not since_version)
        return until_converged(
            answers, ids, limit_s, on_progress, after_proofs=after_proofs, until_dead_end=until_dead_end
        )

    def wait_stopped(
        self, service_ids: Sequence[str], *, timeout_s: float | None = None, after_grace: bool = False
    ) -> list[str]:
        """Wait until stopped or removed services have no containers. Return the nodes that are down and may have some.

        Raises NotConvergedError after `timeout_s` seconds, to which `after_grace` adds the services' grace periods.
        """
        from swarm_api.client.waiting import follow, until_stopped

        if not service_ids:
            return []
        limit_s = math.inf if timeout_s is None else timeout_s
        return until_stopped(follow(self.connection, service_ids, limit_s), limit_s, after_grace=after_grace)
