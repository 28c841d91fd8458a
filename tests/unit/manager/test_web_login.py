"""Who calls over HTTP: the routes that log in, in front of the real door, authenticator and state."""

import asyncio
import json
import secrets
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Any

import aiohttp
import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from swarm_api import ca_pb2
from swarm_api.client.user_token import make_user_token
from swarm_api.objects_pb2 import User
from swarm_api.releases import RELEASE
from swarm_api.security import identity, password
from swarm_api.specs_pb2 import WebConfig
from swarm_manager.ca import pki, web_sessions
from swarm_manager.ca.user_certificates import MAX_CERTIFICATES, new_admin
from swarm_manager.ca.web_sessions import MAX_OF_A_KIND, SESSION, WebProof
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import DeniedError, OutcomeUnknownError
from swarm_manager.http.gateway.app import make_server
from swarm_manager.http.login.cookies import KEY_HEADER
from swarm_manager.http.login.routes import WebLogins
from swarm_manager.rpc.auth import LOCAL_ADMIN, Caller, Peer
from swarm_manager.rpc.authorization import still_permitted
from swarm_manager.rpc.budget import LOGINS
from swarm_manager.rpc.caller_proof import CallerProofs
from swarm_manager.rpc.door import Door
from swarm_manager.rpc.observers import HandledCall
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.in_process_manager import RULES, handlers_of, no_forwarder
from tests.unit.manager.test_auth import CA, METHOD, authenticator, certificate, new_store

PASSWORD = "correct horse battery"
CSR = identity.new_key_and_csr()[1]


class Manager:
    """A leader with the users admin and ann, who is a viewer."""

    def __init__(self, http: aiohttp.ClientSession) -> None:
        self.http, self.address = http, ""
        self.store = store = new_store()
        ann = User(id="u1", spec={"annotations": {"name": "ann"}, "roles": [{"role": "viewer"}]})
        cluster = store.changed(lambda cluster: cluster.spec.web.MergeFrom(WebConfig(enabled=True)))
        cluster.version = str(RELEASE)
        store.put(cluster, new_admin("admin"), ann)
        self.calls: list[HandledCall] = []
        self.authenticator = authenticator(store)
        served = handlers_of(store, Sessions(time.monotonic), Reports(store))
        self.door = Door(served, RULES, no_forwarder(), self, still_permitted(self.authenticator, store))

    def record(self, call: HandledCall) -> None:
        self.calls.append(call)

    @property
    def ann(self) -> User:
        return self.store.snapshot.users["u1"]

    def change_ann(self, change: Callable[[User], object]) -> None:
        change(ann := copy_of(self.ann))
        self.store.put(ann)

    async def call(self, request: Message, who: Caller = LOCAL_ADMIN) -> bytes:
        method = request.DESCRIPTOR.name.removesuffix("Request")
        return await self.door.handle(who, f"/swarm.v1.Ca/{method}", request.SerializeToString())

    async def link(self, who: Caller = LOCAL_ADMIN) -> str:
        answer = await self.call(ca_pb2.CreateLoginLinkRequest(user="ann"), who)
        return ca_pb2.CreateLoginLinkResponse.FromString(answer).secret

    async def context(self, csr_pem: bytes = CSR) -> Caller:
        """Issue ann a certificate for an hour."""
        request = ca_pb2.IssueUserCertificateRequest(name="ann", csr_pem=csr_pem, valid_for=Duration(seconds=3600))
        issued = ca_pb2.IssueUserCertificateResponse.FromString(await self.call(request))
        return await self.authenticator(Peer(issued.certificate_pem))

    async def logged_in(self, who: Caller = LOCAL_ADMIN) -> "Browser":
        browser = Browser(self)
        assert await browser.log_in(link=await self.link(who)) == ""
        return browser

    async def latest_session(self) -> Caller:
        proof = WebProof(SESSION, self.ann.certificates[-1].fingerprint, self.ann.id)
        return await self.authenticator.holder_of(proof.encode(), "ipv4:10.0.0.9:1")

    async def ask_with(self, authorization: str) -> tuple[int, Any]:
        url = f"http://{self.address}/api/v1/Control/GetAccess"
        async with self.http.post(url, json={}, headers={"Authorization": authorization}) as response:
            return response.status, await response.json()


@dataclass
class Browser:
    """Keeps a key and a cookie, as the page does."""

    manager: Manager
    key: str = field(default_factory=lambda: secrets.token_hex(32))
    cookie: str = ""
    attributes: str = ""

    async def ask(self, method: str, route: str, body: object = None) -> Any:
        address = self.manager.address
        headers = {KEY_HEADER: self.key, "Cookie": f'of an app={{"a; {self.cookie}', "Origin": f"https://{address}"}
        url = f"http://{address}/auth/{route}"
        async with self.manager.http.request(method, url, json=body, headers=headers) as response:
            if "Set-Cookie" in response.headers:
                self.cookie, _, self.attributes = response.headers["Set-Cookie"].partition("; ")
            return json.loads(await response.read() or "{}")

    async def log_in(self, **credentials: str) -> str:
        """Return the sentence that the page would show."""
        return str((await self.ask("POST", "login", credentials)).get("message", ""))

    async def user(self) -> str:
        return str((await self.ask("GET", "session"))["user"])


@pytest.fixture
async def manager() -> AsyncIterator[Manager]:
    async with aiohttp.ClientSession(cookie_jar=aiohttp.DummyCookieJar()) as http:
        made = Manager(http)
        logins = WebLogins(made.door, made.store, made.authenticator)
        server = await make_server(made.door, made.store, logins, WebConfig)
        listener = await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0)
        made.address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        yield made
    listener.close()
    await server.shutdown()


def expire(user: User) -> None:
    user.certificates[-1].ends_at.FromSeconds(1)


def bearer(certificate_pem: bytes, key_pem: bytes) -> str:
    return f"Bearer {make_user_token([], CA.certificate_pem, certificate_pem, key_pem)}"


async def test_a_link_works_once_and_no_secret_is_replicated(manager: Manager) -> None:
    link, first, second = await manager.link(), Browser(manager), Browser(manager)
    await first.log_in(link=link)
    assert "has been used" in await second.log_in(link=link)
    assert (await first.user(), await second.user()) == ("ann", "")
    assert first.cookie.startswith("__Host-")
    assert first.attributes == "HttpOnly; Max-Age=604800; Path=/; SameSite=Strict; Secure"
    log = b"".join(entry.SerializeToString() for entry in manager.store.proposed)
    assert not any(secret[-20:].encode() in log for secret in (link, first.key, first.cookie))
    audited = json.loads(b"{%s}" % manager.store.proposed[-1].audit[0])
    assert (audited["user"], audited["certificate"]) == ("ann", manager.ann.certificates[0].fingerprint)


async def test_of_simultaneous_uses_of_a_link_one_succeeds(manager: Manager) -> None:
    link = await manager.link()
    assert (await asyncio.gather(*(Browser(manager).log_in(link=link) for _ in range(5)))).count("") == 1


async def test_a_login_whose_answer_was_lost_in_a_failover_succeeds(manager: Manager) -> None:
    link, browser = await manager.link(), Browser(manager)
    manager.store.failures.append(OutcomeUnknownError("The leader changed."))
    await browser.log_in(link=link)
    assert await browser.user() == "ann"


async def test_expired_and_damaged_links_are_refused_and_keep_no_one_out(manager: Manager) -> None:
    expired, browser = await manager.link(), Browser(manager)
    manager.change_ann(expire)
    for link in (expired, expired[:-1], "no dot", "ä \n." * 500):
        assert "has expired or is incomplete" in await browser.log_in(link=link)
    refusals = [await browser.log_in(link=expired) for _ in range(2 * int(LOGINS))]
    assert any("Too many attempts" in refusal for refusal in refusals)
    assert await browser.log_in(link=await manager.link()) == ""


async def test_a_session_needs_both_its_cookie_and_its_key(manager: Manager) -> None:
    browser, other = await manager.logged_in(), await manager.logged_in()
    (name, value), (other_name, _) = browser.cookie.split("="), other.cookie.split("=")
    assert name != other_name
    for key, cookie in (("", browser.cookie), (browser.key, ""), (other.key, f"{other_name}={value}")):
        assert await Browser(manager, key, cookie).user() == ""
    assert KEY_HEADER in await Browser(manager, key="").log_in(link=await manager.link())


async def test_logout_ends_only_that_session(manager: Manager) -> None:
    context = await manager.context()
    browser, other = await manager.logged_in(context), await manager.logged_in(context)
    copy = Browser(manager, browser.key, browser.cookie)
    await browser.ask("POST", "logout")
    assert "Max-Age=0" in browser.attributes
    assert (await copy.user(), await other.user()) == ("", "ann")
    assert await manager.link(context)


@pytest.mark.parametrize("change", [expire, lambda user: setattr(user.spec, "disabled", True)])
async def test_a_session_ends_with_its_time_or_its_user(manager: Manager, change: Callable[[User], object]) -> None:
    browser = await manager.logged_in()
    manager.change_ann(change)
    assert await browser.user() == ""


async def test_links_and_sessions_end_with_the_context_that_made_them(manager: Manager) -> None:
    context = await manager.context()
    browser, link = await manager.logged_in(context), await manager.link(context)
    assert manager.ann.certificates[1].ends_at == manager.ann.certificates[0].ends_at
    await manager.call(ca_pb2.RenewUserCertificateRequest(csr_pem=CSR), context)
    await manager.call(ca_pb2.RevokeUserCertificateRequest(fingerprint=manager.ann.certificates[-1].fingerprint))
    assert await browser.user() == ""
    assert "get a new one" in await browser.log_in(link=link)


async def test_a_viewer_gets_no_other_credential_from_a_session_and_no_link_of_another_user(manager: Manager) -> None:
    await manager.logged_in()
    session = await manager.latest_session()
    for request, who, refusal in (
        (ca_pb2.CreateLoginLinkRequest(), session, "Only a context or token"),
        (ca_pb2.RenewUserCertificateRequest(csr_pem=CSR), session, "none to renew"),
        (ca_pb2.IssueUserCertificateRequest(csr_pem=CSR), session, "may not update"),
        (ca_pb2.CreateLoginLinkRequest(user="admin"), await manager.context(), "Only root"),
    ):
        with pytest.raises(StatusError, match=refusal):
            await manager.call(request, who)


async def test_the_leader_judges_a_forwarded_session(manager: Manager) -> None:
    browser, session = await manager.logged_in(), await manager.latest_session()
    metadata = CallerProofs(manager.store).make(METHOD, session.proof, session.address)
    follower = Peer(certificate(identity.ROLE_MANAGER, "m1"), metadata, METHOD)
    forwarded = await manager.authenticator(follower)
    assert (forwarded.id, forwarded.via, forwarded.is_person) == ("ann", "m1", True)
    await browser.ask("POST", "logout")
    with pytest.raises(DeniedError, match="session has ended"):
        await manager.authenticator.again(forwarded)


async def test_without_a_quorum_a_session_lasts_until_its_end(manager: Manager) -> None:
    browser = await manager.logged_in()
    manager.store.cut_off = True
    assert await browser.user() == "ann"
    manager.change_ann(expire)
    assert await browser.user() == ""


async def test_logins_displace_the_oldest_session_and_leave_room_for_certificates(manager: Manager) -> None:
    known = [{"fingerprint": str(number), "ends_at": {"seconds": 2**33}} for number in range(MAX_CERTIFICATES - 1)]
    browsers = [await manager.logged_in() for _ in range(MAX_OF_A_KIND)]
    manager.change_ann(lambda user: user.MergeFrom(User(certificates=known)))
    newest = await manager.logged_in(await manager.context())
    assert [await browser.user() for browser in (*browsers[:2], newest)] == ["", "ann", "ann"]


async def test_a_rotation_of_the_ca_ends_only_sessions_whose_context_was_not_renewed(manager: Manager) -> None:
    renewed, forgotten = await manager.context(), await manager.context()
    browsers = [await manager.logged_in(who) for who in (LOCAL_ADMIN, renewed, forgotten)]
    began_ns = time.time_ns()
    await manager.call(ca_pb2.RenewUserCertificateRequest(csr_pem=CSR), renewed)
    kept = web_sessions.kept_after_rotation(manager.ann, began_ns)
    manager.store.put(User(id=manager.ann.id, spec=manager.ann.spec, certificates=kept))
    assert [await browser.user() for browser in browsers] == ["ann", "ann", ""]


@pytest.mark.long
async def test_a_password_has_few_attempts_and_its_sessions_end_with_it(manager: Manager) -> None:
    browser = Browser(manager)
    assert not (await browser.ask("GET", "session"))["password"]
    await manager.call(ca_pb2.SetPasswordRequest(user="ann", password_hash=password.hash_password(PASSWORD)))
    await browser.log_in(user="ann", password=PASSWORD)
    assert await browser.ask("GET", "session") == {"user": "ann", "password": True, "oidc": ""}
    for _ in range(5):
        assert "password is wrong" in await browser.log_in(user="ann", password="a guess")
    assert "too many attempts" in await browser.log_in(user="ann", password=PASSWORD)
    await manager.call(ca_pb2.SetPasswordRequest(user="ann"))
    assert await browser.user() == ""


async def test_a_token_works_with_its_key_until_it_is_revoked(manager: Manager) -> None:
    key_pem, csr_pem = identity.new_key_and_csr()
    holder = await manager.context(csr_pem)
    token = bearer(holder.proof, key_pem)
    assert (await manager.ask_with(token))[1]["user"] == "ann"
    of_node = pki.issue_from_csr(
        CA, csr_pem, node_id="m1", role=identity.ROLE_MANAGER, cluster_id="c1", now=identity.utc_now()
    )
    for wrong in (bearer(holder.proof, identity.new_key()), bearer(of_node, key_pem), token[:-9], "Basic YTpi"):
        assert (await manager.ask_with(wrong))[0] == 401
    await manager.call(ca_pb2.RevokeUserCertificateRequest(fingerprint=holder.fingerprint))
    assert (await manager.ask_with(token))[0] == 401
    assert "was revoked" in manager.calls[-1].refusal
