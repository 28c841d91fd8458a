"""Certificates of people, for contexts and tokens; each is remembered with its user (`ca/user_certificates.py`)."""

from google.protobuf.duration_pb2 import Duration
from swarm_api.ca_pb2 import (
    CreateUserTokenRequest,
    CreateUserTokenResponse,
    IssueUserCertificateRequest,
    IssueUserCertificateResponse,
    LoginRequest,
    RenewUserCertificateRequest,
    RevokeUserCertificateRequest,
    RevokeUserCertificateResponse,
)
from swarm_api.client.user_token import USER_TOKEN_DAYS, make_user_token
from swarm_api.kinds import USER
from swarm_api.objects_pb2 import User
from swarm_api.security.identity import ROLE_ADMIN, new_key_and_csr
from swarm_api.specs_pb2 import UserSpec
from swarm_api.types_pb2 import Annotations

from swarm_manager.ca import rotation, user_certificates
from swarm_manager.ca.issue import issue
from swarm_manager.ca.user_certificates import INITIAL_USER, new_admin, user_to_certify
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.join_tokens import refuse_without_time
from swarm_manager.control.permitted import visible
from swarm_manager.control.writes import write
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import duration_ns, ns, timestamp
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.managers import cluster_of, peers


class UserCertificateRpcs(ServicerBase):
    """IssueUserCertificate, CreateUserToken, RenewUserCertificate, RevokeUserCertificate."""

    async def IssueUserCertificate(self, request: IssueUserCertificateRequest) -> IssueUserCertificateResponse:
        """Issue a certificate for a person."""
        name = request.name or (caller().id if caller().is_person else INITIAL_USER)
        is_for_root = not request.name and not caller().is_person
        check_spec(UserSpec(annotations=Annotations(name=name)))
        refuse_without_time(request, "a certificate")

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> IssueUserCertificateResponse:
            if is_for_root and snapshot.named(USER, name) is None:  # root must not be locked out
                user = new_admin(name)
            else:
                user = user_to_certify(snapshot, name)
            valid_for_ns = duration_ns(request.valid_for)
            answer = self._issued_to(user, request, request.purpose, valid_for_ns, snapshot, changes)
            changes.update(user)
            return answer

        return await write(self._store, request, IssueUserCertificateResponse, decide)

    async def CreateUserToken(self, request: CreateUserTokenRequest) -> CreateUserTokenResponse:
        """Make a key and certify it. The key is added after the write, whose reply goes into the log."""
        key_pem, csr_pem = new_key_and_csr()
        purpose = " ".join(["token", *request.description.split()])
        valid_for = request.valid_for if request.HasField("valid_for") else Duration(seconds=USER_TOKEN_DAYS * 86400)
        issued = await self.IssueUserCertificate(
            IssueUserCertificateRequest(csr_pem=csr_pem, name=request.user, purpose=purpose, valid_for=valid_for)
        )
        managers = [peer.address for peer in issued.managers]
        return CreateUserTokenResponse(token=make_user_token(managers, issued.ca_pem, issued.certificate_pem, key_pem))

    async def RenewUserCertificate(self, request: RenewUserCertificateRequest) -> IssueUserCertificateResponse:
        """Issue another certificate to the caller, of the present CA; it ends when the caller's own does."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> IssueUserCertificateResponse:
            user = user_to_certify(snapshot, caller().id)
            own = next((one for one in user.certificates if one.fingerprint == caller().fingerprint), None)
            if own is None or own.kind != own.KIND_CERTIFICATE:
                raise RefusedError("This caller has no certificate that the cluster knows, so there is none to renew.")
            first = own.renews or own.fingerprint
            answer = self._issued_to(user, request, own.name, ns(own.ends_at) - changes.wall_ns, snapshot, changes)
            user.certificates[-1].renews = first
            user.certificates[-1].by_password = own.by_password
            changes.follow(user)  # one needs no permission for what is one's own
            return answer

        return await write(self._store, request, IssueUserCertificateResponse, decide)

    def _issued_to(
        self,
        user: User,
        request: IssueUserCertificateRequest | RenewUserCertificateRequest | LoginRequest,
        purpose: str,
        valid_for_ns: int,
        snapshot: Snapshot,
        changes: ChangeSetBuilder,
    ) -> IssueUserCertificateResponse:
        cluster = cluster_of(snapshot)
        certificate = issue(cluster, request.csr_pem, user.spec.annotations.name, ROLE_ADMIN, valid_for_ns)
        user_certificates.remember(user, certificate, purpose, timestamp(changes.wall_ns))
        return IssueUserCertificateResponse(
            certificate_pem=certificate, ca_pem=rotation.trusted(cluster.root_ca), managers=peers(self._store.raft)
        )

    async def RevokeUserCertificate(self, request: RevokeUserCertificateRequest) -> RevokeUserCertificateResponse:
        """Revoke one certificate of a user: a lost context, or a token."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> RevokeUserCertificateResponse:
            user, certificate = user_certificates.find_certificate(visible(snapshot, USER), request.fingerprint)
            if user_certificates.revoke(user, certificate, timestamp(changes.wall_ns)):
                changes.update(user)
            return RevokeUserCertificateResponse(user=user.spec.annotations.name)

        return await write(self._store, request, RevokeUserCertificateResponse, decide)
