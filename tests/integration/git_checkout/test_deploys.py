"""A commit is deployed as `up --build` would deploy its checkout, by a process without rights and within limits."""

import asyncio
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import grpc
import pytest
import swarm_api
from swarm_api import defaults
from swarm_api.client.error_detail import ERROR_DETAIL
from swarm_api.compose.convert import convert
from swarm_api.project import load
from swarm_api.types_pb2 import ErrorDetail, Remedy
from swarm_manager.git_checkout import CheckoutError, Deployed, head_of

from testbed.process import wait_until
from tests.integration.git_checkout.attempts import POINTER, WEB, Attempt, over_https, over_ssh, processes_of, status_of

pytestmark = pytest.mark.integration

SHOP = {
    "shop/compose.yaml": """
services:
  web:
    build: {context: ., secrets: [key]}
    env_file: ../shared.env
    environment: {TAG: "${TAG}", MANAGERS: "${OF_THE_MANAGER:-unset}"}
    secrets: [key]
    volumes: ["./site:/site:ro", "./linked.conf:/web.conf:ro", "./data:/data", "./seed:/seed", "/srv/media:/media"]
    x-routes: ["bücher.example.com:80"]
  docs:
    image: web
    volumes: ["..:/repository:ro"]
    cpu_rt_period: 5
secrets:
  key: {file: key.txt}
""",
    "shared.env": "SHARED=yes\n",
    "shop/Dockerfile": "FROM scratch\nCOPY . /\n",
    "shop/key.txt": "key",
    "shop/web.conf": "listen 80",
    "shop/linked.conf": Path("web.conf"),
    "shop/seed/first.txt": "first",
    **{f"shop/site/{number}.html": str(number) for number in range(60)},
}


async def test_two_clones_send_the_same_request_as_a_checkout(server, monkeypatch):
    commit = server.commit(SHOP, "Open the shop")
    monkeypatch.setenv("OF_THE_MANAGER", "seen")
    first, second = Attempt(), Attempt()
    both_run = asyncio.Barrier(2)  # so they have different folders and users
    first.while_deploying = second.while_deploying = lambda _: both_run.wait()
    async with asyncio.TaskGroup() as group:
        results = [group.create_task(one.run(over_ssh(server), "shop", {"TAG": "7"})) for one in (first, second)]
    (warning,) = results[0].result().warnings
    assert "cpu_rt_period is not supported" in warning
    assert results[0].result() == Deployed(commit, "Open the shop", is_changed=True, warnings=(warning,))
    assert first.commits == [(commit, "Open the shop")]
    assert first.folder != second.folder
    assert first.requests == second.requests
    assert first.builds == second.builds
    assert first.log == second.log
    assert "Building shop-web on node1\nStep 1 of 1\n" in first.log
    assert "raftswarm-git" not in f"{first.log} {first.requests} {first.builds}"
    request = first.requests[-1]
    checkout = convert(
        load([str(server.work / "shop/compose.yaml")], name="shop", environ={"TAG": "7"}), "shop"
    ).request
    assert request.services[0] == checkout.services[0]  # the other one would get the checkout's .git
    assert request.secrets == checkout.secrets
    assert request.commit == f"{commit[:7]} Open the shop"
    assert not request.prune
    assert not request.allow_mount_changes


async def test_the_process_has_no_rights_no_login_and_no_way_into_another_attempt(server):
    server.commit({"compose.yaml": WEB})
    attempt, seen = Attempt(), {}

    async def look(_):
        group = attempt.folder.stat().st_gid
        (process,) = processes_of(group)
        seen.update(status_of(process), group=str(group))
        seen["given"] = (process / "cmdline").read_text() + (process / "environ").read_text()
        seen["stored"] = b"".join(file.read_bytes() for file in attempt.folder.rglob("*") if file.is_file())
        as_another = ["setpriv", "--reuid=65534", f"--regid={group + 1}", "--clear-groups"]
        seen["entered"] = await asyncio.to_thread(subprocess.call, [*as_another, "test", "-x", attempt.folder])

    attempt.while_deploying = look
    await attempt.run(over_https(server), variables={"PASSWORD": "of-a-variable"})
    assert int(seen["group"]) in defaults.GIT_GROUP_IDS
    assert seen["Uid"] == [seen["group"]] * 4
    assert seen["Groups"] == []
    assert int(seen["CapPrm"][0], 16) == 0
    assert seen["NoNewPrivs"] == ["1"]
    assert server.token not in seen["given"] + attempt.log
    assert "of-a-variable" not in seen["given"]
    assert server.token.encode() not in seen["stored"]
    assert seen["entered"] == 1
    assert not attempt.folder.exists()


async def test_it_works_where_only_root_can_read_the_installation(server, tmp_path, monkeypatch):
    shutil.copytree(Path(swarm_api.__file__).parent, tmp_path / "swarm_api")
    tmp_path.chmod(0o700)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    server.commit(SHOP | {".gitattributes": "*.png filter=lfs\n", "shop/logo.png": POINTER})
    attempt = Attempt()
    await attempt.run(over_https(server), "shop/compose.yaml")
    assert "shop_web: created" in attempt.log
    assert attempt.requests[-1].missing_inputs.files == ["shop/logo.png"]


async def test_cancelling_ends_the_process_and_removes_its_folder(server):
    server.commit({"compose.yaml": WEB})
    attempt, processes = Attempt(), []

    async def cancel(_):
        processes.extend(processes_of(attempt.folder.stat().st_gid))
        task.cancel()
        await asyncio.Future()

    attempt.while_deploying = cancel
    task = asyncio.create_task(attempt.run(over_https(server)))
    with pytest.raises(asyncio.CancelledError):
        await task
    assert not attempt.folder.exists()
    wait_until(lambda: not set(processes) & set(processes_of_any_attempt()), "the end of the process", 30)


def processes_of_any_attempt():
    return processes_of(*defaults.GIT_GROUP_IDS)


MANAGER = """
import asyncio
from swarm_manager.git_checkout.sandbox import new_sandbox

async def main():
    async with new_sandbox() as sandbox:
        say = lambda part: print(sandbox.folder, int(part), flush=True)
        command = ["sh", "-c", "sleep 100 & echo $! >&2; wait"]
        sandbox.write("left-behind", "")
        await sandbox.run(command, user=sandbox.group, timeout_s=100, environment={}, on_errors=say)

asyncio.run(main())
"""


async def test_a_killed_manager_leaves_no_process_and_its_folder_goes_later(server):
    server.commit({})
    manager = await asyncio.create_subprocess_exec(sys.executable, "-c", MANAGER, stdout=subprocess.PIPE)
    folder, grandchild = os.fsdecode(await manager.stdout.readline()).split()
    left_behind = Path(folder, "left-behind")
    await head_of(over_https(server))
    assert os.access(left_behind, os.F_OK)
    manager.kill()
    await manager.wait()
    wait_until(lambda: Path("/proc", grandchild) not in processes_of_any_attempt(), "the end of the grandchild", 30)
    await head_of(over_https(server))
    wait_until(lambda: not left_behind.exists(), "the removal of the folder", 30)


@pytest.mark.parametrize(
    ("limit", "value", "files", "is_fetched"),
    [
        ("MAX_CLONE_BYTES", 2**20, {"noise": random.Random(1).randbytes(2**21)}, False),
        ("MAX_CLONE_BYTES", 2**20, {"one": bytes(600_000), "two": bytes(600_000)}, True),
        ("MAX_CLONE_FILES", 3, {"a/b/c/d": ""}, True),
    ],
)
async def test_a_commit_beyond_the_limits_fails_for_good(server, monkeypatch, limit, value, files, is_fetched):
    commit = server.commit({"compose.yaml": WEB, **files})
    monkeypatch.setattr(defaults, limit, value)
    attempt = Attempt()
    with pytest.raises(CheckoutError, match="smaller repository") as raised:
        await attempt.run(over_ssh(server))
    assert not raised.value.is_outage
    assert [found for found, _ in attempt.commits] == ([commit] if is_fetched else [])


async def test_a_silent_server_is_an_outage(server, monkeypatch):
    monkeypatch.setattr(defaults, "GIT_ANSWER_TIMEOUT_S", 0.2)
    connections = []
    async with await asyncio.start_server(lambda _, writer: connections.append(writer), "127.0.0.1", 0) as silent:
        url = f"ssh://git@127.0.0.1:{silent.sockets[0].getsockname()[1]}/shop.git"
        with pytest.raises(CheckoutError, match="could not be read within") as raised:
            await head_of(over_ssh(server, url=url))
        for connection in connections:
            connection.close()
    assert raised.value.is_outage


@pytest.mark.parametrize(
    ("code", "remedy", "is_outage"),
    [
        (grpc.StatusCode.UNAVAILABLE, "", True),
        (grpc.StatusCode.FAILED_PRECONDITION, "BuildImage", True),
        (grpc.StatusCode.FAILED_PRECONDITION, "", False),
    ],
)
async def test_a_lost_or_busy_builder_is_an_outage_and_a_failed_build_is_not(server, code, remedy, is_outage):
    class Failing(Attempt):
        async def BuildImage(self, requests, context):  # noqa: N802 - the name of an RPC
            detail = ErrorDetail(remedy=Remedy(rpc=remedy)).SerializeToString()
            await context.abort(code, "The build has ended.", ((ERROR_DETAIL, detail),))

    server.commit({"compose.yaml": "services: {web: {build: .}}", "Dockerfile": "FROM scratch"})
    attempt = Failing()
    with pytest.raises(CheckoutError, match="The build has ended") as raised:
        await attempt.run(over_https(server))
    assert raised.value.is_outage is is_outage
    assert all(request.dry_run for request in attempt.requests)
