"""Small things that are easy to get wrong: labels, quotes, times, passwords and the audit log."""

import asyncio

import grpc
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from playwright.sync_api import expect
from swarm_api.audit_pb2 import RecordCallsRequest
from swarm_api.kinds import USER as USERS
from swarm_manager.audit.refusals import BURST, RECORD_CALLS, REFILL_S, Refusals
from swarm_manager.rpc.auth import MANAGER, USER, Caller
from swarm_manager.rpc.observers import HandledCall

from tests.e2e.web.test_stacks import button, confirm
from tests.unit.cli.test_containers import Container
from tests.unit.served_cluster import in_background


def test_a_label_replaces_another_only_after_a_question(page, cluster, swarm):
    assert swarm("node", "update", "--label-add", "disk=ssd", "n1").code == 0
    page.goto("/nodes/n1")
    button(page, "Add label").click()
    page.get_by_label("Key").fill("disk")
    page.get_by_label("Value").fill("hdd")
    expect(page.get_by_role("dialog")).to_contain_text("Replace disk=ssd?")
    expect(button(page, "Save label")).to_have_count(0)
    confirm(page, "Replace label")
    assert cluster.node("n1").spec.annotations.labels == {"disk": "hdd"}


def test_the_program_of_a_shell_may_have_quotes(page, cluster, swarm, tmp_path):
    container = Container(tmp_path)
    assert swarm("service", "create", "-d", "--name", "web", "web").code == 0

    async def call(node_id, method, requests, over=None):
        async def only_the_start():
            yield await anext(requests)

        async for answer in container.call(node_id, method, only_the_start()):
            yield answer

    cluster.nodes.call = call
    page.goto("/tasks/web.1/shell")
    page.get_by_label("Program").fill("sh -c 'echo")
    button(page, "Start again").click()
    expect(page.locator(".toasts")).to_contain_text("a quote that is not closed")
    container.end.exit_code = 4
    page.get_by_label("Program").fill(r"""sh -c 'echo "a  b"' "it's \"so\"" x\ y ''""")
    button(page, "Start again").click()
    expect(page.get_by_role("main")).to_contain_text("exit code 4")
    assert list(container.asked[-1].command) == ["sh", "-c", 'echo "a  b"', 'it\'s "so"', "x y", ""]


def test_a_silence_reads_as_long_as_it_was_made_and_the_audit_names_it(page, cluster, swarm):
    page.clock.set_fixed_time(cluster.core.now_ns / 1e9 + 10)
    assert swarm("alert", "silence", "n3", "--for", "2h").code == 0
    assert swarm("alert", "channel", "add", "ops", "https://hooks.test/ops", "--kind", "webhook").code == 0
    assert swarm("alert", "channel", "rm", "ops").code == 0
    page.goto("/alerts")
    expect(page.get_by_role("row").filter(has_text="n3")).to_contain_text("in 2 h")
    page.goto("/audit")
    expect(page.get_by_role("row").filter(has_text="Silence alerts")).to_contain_text("silence n3")
    expect(page.get_by_role("row").filter(has_text="Remove alert channel")).to_contain_text("channel ops")
    assert "remove alerting channel ops" in " ".join(swarm("audit").out.split())


def test_a_summary_of_refusals_says_since_when_and_of_what(page, cluster, swarm):
    now_s = [0.0]
    refusals = Refusals(cluster, (), lambda: now_s[0])
    for method in ["GetNode"] * BURST + ["GetUnlockKey", "RemoveConfig", "RemoveConfig"]:
        refusals.record(HandledCall(Caller(USER, "eve"), method, False, grpc.StatusCode.PERMISSION_DENIED, 0.0, "No."))
    refusals.take()
    now_s[0] += REFILL_S
    request = RecordCallsRequest(records=refusals.take()).SerializeToString()
    in_background(cluster.door.handle(Caller(MANAGER, "n1"), RECORD_CALLS, request)).result()
    page.goto("/audit")
    row = page.get_by_role("row").filter(has_text="Summary of refusals")
    expect(row).to_contain_text("Since")
    expect(row).to_contain_text("Get unlock key, Remove config. The first: No.denied 3 times")
    assert "refusals since" in swarm("audit").out


def test_the_page_of_a_user_says_whether_there_is_a_password(page, cluster):
    account = page.locator("section", has_text="Account")
    page.goto("/users/user/ada")
    expect(account).to_contain_text("Passwordnone")
    user = cluster.get(USERS, "ada")
    user.password_hash = "of a password"
    cluster.put(user)
    expect(account).to_contain_text("Passwordset")


def test_a_task_that_has_just_opened_its_port_is_not_said_to_lack_it(page, cluster, swarm):
    assert swarm("service", "create", "-d", "--name", "web", "web").code == 0
    (task,) = cluster.running("web")
    task.proof.awaited_ports[:] = task.status.container.sockets.ports[:] = [80]
    task.status.container.sockets.decide = True
    cluster.put(task)
    page.goto("/nodes/n1")
    expect(page.get_by_role("table", name="Tasks")).to_contain_text("It has only just opened port 80.")


@pytest.mark.soak
def test_the_test_of_a_channel_waits_for_a_slow_receiver(page, swarm):
    async def answer_late(_request):
        await asyncio.sleep(7)
        return web.Response()

    receiver = RawTestServer(answer_late)
    in_background(receiver.start_server()).result()
    try:
        url = f"http://127.0.0.1:{receiver.port}"
        assert swarm("alert", "channel", "add", "ops", url, "--kind", "webhook").code == 0
        page.goto("/settings/alerts")
        button(page, "Test").click()
        expect(page.locator(".toasts")).to_contain_text("ops took the message.")
        assert swarm("alert", "test").code == 0
    finally:
        in_background(receiver.close()).result()
