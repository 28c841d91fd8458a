"""Messages reach real servers as text, and none is lost to a receiver or a leader that fails."""

import asyncio
import email
import email.policy
import json
import ssl
import subprocess
from contextlib import asynccontextmanager

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from aiosmtpd.smtp import SMTP, AuthResult
from swarm_api.alert_state_pb2 import Alert, AlertChannel, Notice
from swarm_manager.alert_delivery import DeliveryError
from swarm_manager.alert_delivery.deliver import deliver
from swarm_manager.core.alerts.channels import channel_refusals, shown_channel
from swarm_manager.core.alerts.conditions import plain_line
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.alerts.messages import Message
from swarm_manager.leader.alert_sender import AlertSender

from tests.programs import needs
from tests.unit.manager.stores import furnished

TITLE = plain_line("größe <!channel> @all\r\nBcc: a@example.com =?utf-8?q?=0D=0ABcc:_b@example.com?=")
NOTICE = Notice(number=1, alert=Alert(id="a", kind="task_failing", title=TITLE, is_error=True))
MESSAGE = Message("prod", [NOTICE])
MAIL = {"kind": "KIND_MAIL", "sender": "cluster@example.com", "recipients": ["ops@example.com"]}


class Receiver:
    def __init__(self):
        self.got, self.statuses, self.url = asyncio.Queue(), [], ""

    async def answer(self, request):
        if request.path == "/hang":
            await asyncio.Event().wait()
        self.got.put_nowait((request, await request.text()))
        return web.Response(status=self.statuses.pop(0) if self.statuses else 200, headers={"Location": "/else"})

    async def handle_DATA(self, _server, _session, envelope):  # noqa: N802 - aiosmtpd's name
        self.got.put_nowait(envelope)
        return "250 OK"


@pytest.fixture
async def receiver():
    made = Receiver()
    async with RawTestServer(made.answer) as server:
        made.url = f"http://ann:key@127.0.0.1:{server.port}"
        yield made


async def test_slack_gets_no_mention(receiver):
    await deliver(AlertChannel(kind="KIND_SLACK", url=receiver.url), MESSAGE)
    text = json.loads(receiver.got.get_nowait()[1])["text"]
    assert "größe &lt;!channel&gt;" in text
    assert "@all" not in text


async def test_ntfy_gets_a_title_and_a_login(receiver):
    await deliver(AlertChannel(kind="KIND_NTFY", url=f"{receiver.url}/topic?auth=x"), MESSAGE)
    request, body = receiver.got.get_nowait()
    assert dict(request.query) == {"auth": "x", "title": f"[prod] {TITLE}", "priority": "high"}
    assert request.headers["Authorization"].startswith("Basic ")
    assert body.startswith(TITLE)


async def test_a_redirect_and_silence_are_failures(receiver):
    receiver.statuses.append(307)
    with pytest.raises(DeliveryError, match="status 307"):
        await deliver(AlertChannel(url=receiver.url), MESSAGE)
    for channel in (
        AlertChannel(url=f"{receiver.url}/hang"),
        AlertChannel(url=receiver.url.replace("http", "smtp"), **MAIL),  # it waits for a greeting
    ):
        with pytest.raises(DeliveryError, match="did not answer"):
            await deliver(channel, MESSAGE, timeout_s=0.3)


@pytest.mark.filterwarnings("ignore:Session.login_data")
@needs("openssl")
async def test_mail_needs_a_trusted_server_and_gains_no_header(tmp_path, monkeypatch):
    pem, receiver, tls = tmp_path / "server.pem", Receiver(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    command = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=mail -addext subjectAltName=IP:127.0.0.1"
    await asyncio.to_thread(subprocess.check_call, [*command.split(), "-keyout", pem, "-out", pem])
    tls.load_cert_chain(pem)

    def log_in(*given):
        return AuthResult(success=given[-1].password == b"p@ss")

    def protocol():
        return SMTP(receiver, hostname="mail", tls_context=tls, auth_required=True, authenticator=log_in)

    async with await asyncio.get_running_loop().create_server(protocol, "127.0.0.1", 0) as server:
        channel = AlertChannel(url=f"smtp://ann:p%40ss@127.0.0.1:{server.sockets[0].getsockname()[1]}", **MAIL)
        with pytest.raises(DeliveryError, match="certificate"):
            await deliver(channel, MESSAGE)
        monkeypatch.setenv("SSL_CERT_FILE", str(pem))
        await deliver(channel, MESSAGE)
    envelope = receiver.got.get_nowait()
    mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
    assert (envelope.rcpt_tos, mail["Bcc"]) == (["ops@example.com"], None)
    assert mail.get_content().startswith(TITLE)


@asynccontextmanager
async def leading(store, first_retry_s):
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        sender = group.create_task(AlertSender(store, first_retry_s).run(store.term))
        yield
        sender.cancel()


async def test_the_next_leader_delivers_while_another_channel_hangs(receiver):
    store = furnished()
    stored = alerting_of(store.snapshot)
    stored.channels.add(name="stuck", url=f"{receiver.url}/hang")
    stored.channels.add(name="ops", url=receiver.url)
    stored.notices.append(NOTICE)
    stored.last_notice, receiver.statuses = 1, [500, 503]
    store.put(stored)
    async with leading(store, first_retry_s=600):
        await receiver.got.get()
    async with leading(store, first_retry_s=0.01):
        async for _ in store.follow(store.snapshot.index):
            if alerting_of(store.snapshot).channels[1].delivered:
                break
    assert receiver.got.qsize() == 2
    (alert,) = json.loads(receiver.got.get_nowait()[1])["alerts"]
    assert (alert["number"], alert["state"], alert["title"]) == (1, "open", TITLE)
    assert len(alerting_of(store.snapshot).notices) == 1, "the other channel still lacks it"


async def test_a_leader_sends_a_heartbeat(receiver):
    store = furnished()
    stored = alerting_of(store.snapshot)
    stored.channels.add(name="alive", kind="KIND_HEARTBEAT", url=f"{receiver.url}/ping")
    store.put(stored)
    async with leading(store, first_retry_s=600):
        request, _ = await receiver.got.get()
    assert (request.method, request.path) == ("GET", "/ping")


@pytest.mark.parametrize(
    "settings",
    [
        {"url": "file:///etc/passwd"},
        {"url": "https://example.com:port/hush"},
        {"url": "https://example.com/hush\nX: y"},
        {"url": "https://example.com", "sender": "a@example.com"},
        MAIL | {"url": "smtp+plain://ann:hush@example.com"},
        MAIL | {"url": "smtp://example.com", "recipients": ["a@example.com\nBcc: b@example.com"]},
    ],
)
def test_bad_settings_are_refused_without_quoting_the_url(settings):
    assert "hush" not in next(channel_refusals(AlertChannel(name="ops", **settings)))


def test_listings_show_only_the_server():
    assert shown_channel(AlertChannel(url="https://ann:hush@example.com:8/hush?hush")).url == "https://example.com:8"
