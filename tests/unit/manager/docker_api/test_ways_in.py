"""Who gets what on the TCP port and on a node's read-only socket."""

import asyncio
import ssl
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import grpc
import pytest
from swarm_api.ca_pb2 import IssueUserCertificateRequest, IssueUserCertificateResponse
from swarm_api.control_pb2 import CreateServiceRequest, UpdateClusterRequest
from swarm_api.objects_pb2 import User
from swarm_api.security.identity import new_key_and_csr
from swarm_api.spec.docker_view import SOCKET_LABEL
from swarm_manager.ca.trust import TrustSource
from swarm_manager.core.state.objects import copy_of
from swarm_manager.http.docker.app import ROUTES
from swarm_manager.http.docker.port import DockerPort
from swarm_manager.http.docker.view import DockerViewRpcs
from swarm_manager.rpc.auth import DOCKER_VIEW, LOCAL_ADMIN, USER, WORKER, Authenticator, Caller, Peer
from swarm_manager.rpc.gate import Gate
from swarm_manager.rpc.status import StatusError
from swarm_worker.manager_link.docker_view import DockerView

from tests.ports import free_ports
from tests.programs import needs
from tests.unit.manager.docker_api.served import Api, serving
from tests.unit.manager.docker_api.test_frame import UPGRADE, routes
from tests.unit.manager.gateway.loopback import is_listening, until
from tests.unit.manager.in_process_manager import CA, WORKER_NODE


class AlwaysFresh:
    def require(self) -> None:
        """The state is the latest."""

    async def confirm(self) -> None:
        """The state is the latest."""

    confirm_to_readers = confirm


def authenticator(api: Api) -> Authenticator:
    return Authenticator(api.store, TrustSource(lambda: api.store.snapshot.cluster, CA.certificate_pem), AlwaysFresh())


def add_user(api: Api, role: str, namespace: str = "") -> Caller:
    user = User(id="user1")
    user.spec.annotations.name = "ci"
    user.spec.roles.add(role=role, namespace=namespace)
    api.store.put(user)
    return Caller(USER, "ci")


async def set_port(api: Api, port: int, caller: Caller = LOCAL_ADMIN) -> None:
    cluster = api.store.snapshot.cluster
    request = UpdateClusterRequest(version=cluster.meta.version, spec=cluster.spec)
    request.spec.docker_port = port
    await api.door.handle(caller, "/swarm.v1.Control/UpdateCluster", request.SerializeToString())


async def create_reader(api: Api, caller: Caller = LOCAL_ADMIN) -> None:
    request = CreateServiceRequest()
    request.spec.annotations.name, request.spec.replicated.replicas = "shop_proxy", 1
    request.spec.task.placement.constraints.append(f"node.id=={WORKER_NODE}")
    container = request.spec.task.container
    container.image, container.labels[SOCKET_LABEL] = "proxy:1", "true"
    container.env.append("PASSWORD=hidden")
    container.args.append("--password=hidden")
    await api.door.handle(caller, "/swarm.v1.Control/CreateService", request.SerializeToString())
    api.manager.lead()


async def port_with_user(api: Api, tmp_path: Path) -> DockerPort:
    """Return the port. The file `pem` has the certificate and key of a viewer."""
    add_user(api, "viewer")
    key_pem, csr_pem = new_key_and_csr()
    request = IssueUserCertificateRequest(csr_pem=csr_pem, name="ci").SerializeToString()
    issued = await api.door.handle(LOCAL_ADMIN, "/swarm.v1.Ca/IssueUserCertificate", request)
    (tmp_path / "pem").write_bytes(IssueUserCertificateResponse.FromString(issued).certificate_pem + key_pem)
    hosts = {"listen_host": "127.0.0.1", "advertised_host": "127.0.0.1"}
    return DockerPort(
        api.store, lambda: api.store.snapshot.cluster, api.endpoint, authenticator(api).holder_of, **hosts
    )


@pytest.mark.long
@needs("docker")
async def test_dockers_client_can_end_its_input_and_read_on_over_tls(tmp_path: Path) -> None:
    (tmp_path / "ca").write_bytes(CA.certificate_pem)
    number = free_ports(1)[0]
    words = (
        f"docker -H tcp://127.0.0.1:{number} --tlsverify --tlscacert ca --tlscert pem --tlskey pem system dial-stdio"
    )
    async with serving([*ROUTES, *routes.declared]) as api, asyncio.TaskGroup() as group:
        running = group.create_task((await port_with_user(api, tmp_path)).run())
        await set_port(api, number)
        await until(lambda: is_listening(number))
        docker = await asyncio.create_subprocess_exec(*words.split(), cwd=tmp_path, stdin=PIPE, stdout=PIPE)
        docker.stdin.write(UPGRADE)
        await docker.stdout.readuntil(b"\r\n\r\n")
        assert await docker.communicate(bytes(3_000_000)) == (b"3000000", None)
        running.cancel()


async def test_the_port_follows_the_setting_and_judges_each_request(api: Api, tmp_path: Path) -> None:
    port = await port_with_user(api, tmp_path)
    tls, number = ssl.create_default_context(cadata=CA.certificate_pem.decode()), free_ports(1)[0]
    async with asyncio.TaskGroup() as group, aiohttp.ClientSession(f"https://127.0.0.1:{number}") as client:
        running = group.create_task(port.run())
        await set_port(api, number)
        await until(lambda: is_listening(number))
        with pytest.raises(aiohttp.ClientError):
            await client.get("/_ping", ssl=tls)
        tls.load_cert_chain(tmp_path / "pem")
        assert (await (await client.get("/info", ssl=tls)).json())["Swarm"]["Nodes"] == 2
        assert (await client.get("/info", ssl=tls, headers={"Origin": "https://example.com"})).status == 403
        user = copy_of(api.store.snapshot.users["user1"])
        user.certificates[0].revoked_at.GetCurrentTime()
        api.store.put(user)
        assert "revoked" in (await (await client.get("/info", ssl=tls)).json())["message"]
        await set_port(api, 0)
        await until(lambda: not is_listening(number))
        running.cancel()


async def test_the_port_must_be_free_and_needs_an_admin(api: Api) -> None:
    for port, caller, words in (
        (22, LOCAL_ADMIN, "for ssh; choose another for Docker's API"),
        (70_000, LOCAL_ADMIN, "from 1 to 65535"),
        (2376, add_user(api, "operator"), "update policy"),
    ):
        with pytest.raises(StatusError, match=words):
            await set_port(api, port, caller)


@pytest.fixture
async def view(api: Api) -> AsyncIterator[aiohttp.ClientSession]:
    """A client of a worker's socket. The first manager that the worker tries is dead."""

    async def worker(_: Peer) -> Caller:
        return Caller(WORKER, WORKER_NODE)

    servicer = DockerViewRpcs(lambda: api.endpoint, authenticator(api).latest_holder_of)
    api.handlers["/swarm.v1.DockerView/ConnectDockerView"] = servicer.ConnectDockerView
    server, address, folder = grpc.aio.server(), f"unix:{api.socket}.grpc", api.socket.parent / "view" / "shared"
    Gate(api.door, worker).add_to(server)
    server.add_insecure_port(address)
    await server.start()
    running = asyncio.create_task(
        DockerView(folder, lambda: [f"{address}.dead", address], grpc.aio.insecure_channel).run()
    )
    await until((folder / "docker.sock").exists)
    async with aiohttp.ClientSession("http://d", connector=aiohttp.UnixConnector(f"{folder}/docker.sock")) as client:
        yield client
    running.cancel()
    await asyncio.wait([running])
    await server.stop(None)


async def test_a_node_reads_only_with_a_labelled_task_and_changes_nothing(
    api: Api, view: aiohttp.ClientSession
) -> None:
    assert "No task on this node has" in await (await view.get("/info")).text()
    await create_reader(api)
    assert (await (await view.get("/info")).json())["Swarm"]["Nodes"] == 2
    writes = [route.name for route in ROUTES if route.method not in ("GET", "HEAD")]
    reads = ["secrets", "configs", "swarm", "services/web/logs", "containers/web/json", "containers/web/archive"]
    for name in (*writes, *(f"GET /{path}" for path in reads)):
        async with view.request(*name.split()) as response:
            assert response.status == 403, name


async def test_the_door_itself_keeps_passwords_from_the_socket(api: Api) -> None:
    await create_reader(api)
    reader = await authenticator(api).holder_of(DOCKER_VIEW + WORKER_NODE.encode(), "")
    for rpc in ("ListServices", "ListTasks"):
        shown = await api.door.handle(reader, f"/swarm.v1.Control/{rpc}", b"")
        assert (b"proxy:1" in shown, b"hidden" in shown) == (True, False)
        assert b"hidden" in await api.door.handle(LOCAL_ADMIN, f"/swarm.v1.Control/{rpc}", b"")
    for rpc in ("ListSecrets", "ListConfigs", "GetJoinTokens", "RemoveService"):
        with pytest.raises(StatusError, match="may not"):
            await api.door.handle(reader, f"/swarm.v1.Control/{rpc}", b"")


async def test_only_who_sees_all_namespaces_gives_a_service_the_socket(api: Api) -> None:
    settings = copy_of(api.store.snapshot.cluster)
    settings.spec.policy_is_chosen = True  # the default for teams refuses the socket anyway
    api.store.put(settings)
    with pytest.raises(StatusError, match="may not get service"):
        await create_reader(api, add_user(api, "deployer", "shop"))
    await create_reader(api, add_user(api, "deployer"))
