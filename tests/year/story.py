"""What people do with the cluster. A working day leaves the same services that it found, and uses no name twice."""

import asyncio
import secrets
from contextlib import aclosing
from pathlib import Path

from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.containers_pb2 import ReadLogsRequest
from swarm_api.images.image_names import make_pin
from swarm_api.kinds import SERVICE
from swarm_api.node_file import NodeFile
from swarm_api.security.identity import (
    JOINER_WORKER,
    ROLE_WORKER,
    NodeCredentials,
    joiner_leaf,
    make_csr,
    new_key_and_csr,
    utc_now,
)
from swarm_api.security.join_token import JoinToken
from swarm_api.types_pb2 import NODE_AVAILABILITY_ACTIVE, NODE_AVAILABILITY_DRAIN, NODE_ROLE_WORKER, TASK_STATE_RUNNING
from swarm_manager.ca.web_sessions import WebProof
from swarm_manager.rpc.auth import LOCAL_ADMIN
from swarm_worker.node.identity import NodeIdentity
from swarm_worker.node.storage import NodeStore

from testbed.layout import CHECKOUT
from tests.year.clock import DAY_S
from tests.year.engines import Engines
from tests.year.manager import YearManager
from tests.year.node import Node

_SHOP = CHECKOUT / "examples" / "shop" / "compose.yaml"
_PREVIEW = Path(__file__).with_name("preview.yaml")
_VARIABLES = {"DOMAIN": "example.com", "DB_PASSWORD": "hush", "STAFF": "ann:$6$salt$" + "a" * 86}
_DEADLINE_S = 120


class Story:
    """A cluster of three nodes with the shop. `deployer` has the credentials with which it is released."""

    def __init__(self, folder, outside, group):
        self.outside = outside
        self.engines = Engines(outside)
        self.manager = YearManager(folder / "n1", self.engines.call)
        self.nodes = {}
        self.deployer = None
        self._ask = self.manager.ask
        self._folder = folder
        self._group = group
        self._running = {}

    async def begin(self):
        self._start("manager", self.manager.run())
        await _until(lambda: self.manager.state.networks)
        self._start_node("n1", NodeIdentity.load(NodeStore(self._folder / "n1")))
        for name in ("n2", "n3"):
            await self._join(name, NODE_AVAILABILITY_ACTIVE)
        target = {"annotations": {"name": "offsite"}, "url": str(self._folder)}
        await self._ask("AddBackupTarget", spec=target, credentials={"passphrase": "a year in the shop"})
        await self._ask("SetAcme", config={"directory": "https://ca.invalid/directory"}, accept_terms=True)
        await self._ask(
            "SetAlertChannel", channel={"name": "hook", "kind": "KIND_WEBHOOK", "url": "https://hook.invalid"}
        )
        await self._ask("CreateUser", spec={"annotations": {"name": "dora"}, "roles": [{"role": "admin"}]})
        key_pem, csr_pem = new_key_and_csr()
        issued = await self._ask(
            "IssueUserCertificate", name="dora", csr_pem=csr_pem, valid_for={"seconds": 366 * DAY_S}
        )
        self.deployer = NodeCredentials(issued.ca_pem, issued.certificate_pem, key_pem)
        self._start("page", self._keep_a_page_open())

    def end(self):
        for task in self._running.values():
            task.cancel()

    async def work(self, day):
        name = f"day{day:03}"
        await asyncio.gather(self._release(name), self._preview(name), self._visit(name))
        await self._borrow_a_node(name)  # while it joins, it could not say whether it has a folder that a deploy needs

    async def replace_the_ca(self):
        await self._ask("RotateCa")
        await _until(lambda: self.manager.state.cluster.root_ca.rotation.issues)
        who = await self.manager.caller(self.deployer.certificate_pem)
        issued = await self._ask("RenewUserCertificate", who, csr_pem=make_csr(self.deployer.key_pem))
        self.deployer = NodeCredentials(issued.ca_pem, issued.certificate_pem, self.deployer.key_pem)
        await _until(lambda: not self.manager.state.cluster.root_ca.HasField("rotation"))
        await asyncio.sleep(5)

    async def _release(self, name):
        request = _deploy(_SHOP, "shop", {**_VARIABLES, "SIGNING_KEY": name})
        pin = make_pin("shop-app", self.engines.build("shop-app", name))
        for spec in request.services:
            if spec.task.container.image == "shop-app":
                spec.task.container.image_pin = pin
            if spec.routes:
                spec.routes[0].hosts.append("shop.localhost")  # its certificate is the cluster's, not the ACME CA's
        request.configs[0].data += f"# {name}\n".encode()
        await self._ask("DeployStack", await self.manager.caller(self.deployer.certificate_pem), request)
        await _until(lambda: self._running_images("shop_web") == [pin, pin])

    def _running_images(self, service):
        state = self.manager.state
        tasks = state.tasks_of_service(state.named(SERVICE, service).id).values()
        return [task.spec.container.image_pin for task in tasks if task.status.state == TASK_STATE_RUNNING]

    async def _preview(self, name):
        delivered = self.outside.delivered_alerts
        await self._ask("DeployStack", request=_deploy(_PREVIEW, name, {"NAME": name}))
        await _until(lambda: self._running_images(f"{name}_web") and self.outside.delivered_alerts > delivered)
        await self._ask("SilenceAlerts", pattern=f"{name}_*", duration_s=3600)
        await self._ask("RemoveStack", id=name, remove_volumes=True)

    async def _borrow_a_node(self, name):
        await self._join(name, NODE_AVAILABILITY_DRAIN)
        await self._read_logs()
        self._running.pop(name).cancel()
        await self._ask("RemoveNode", id=self.nodes.pop(name).identity.node.node_id, force=True)

    async def _read_logs(self):
        async def requests():
            yield ReadLogsRequest(selection={"stack": "shop", "history": {}}).SerializeToString()
            await asyncio.Event().wait()

        async def read_the_list():
            async with aclosing(self.manager.stream("ReadLogs", LOCAL_ADMIN, requests())) as answers:
                await anext(answers)

        await asyncio.create_task(read_the_list())

    async def _visit(self, name):
        await self._ask("CreateUser", spec={"annotations": {"name": name}, "roles": [{"role": "viewer"}]})
        for user in (name, "dora"):
            await self._ask("CreateUserToken", user=user, valid_for={"seconds": 30 * DAY_S})
            link = await self._ask("CreateLoginLink", user=user)
            guest = await self.manager.caller(WebProof.of_link(link.secret).encode())
            await self._ask("StartWebSession", guest, link=link.secret, session_secret=secrets.token_hex())
        await self._ask("RemoveUser", id=name)

    async def _join(self, name, availability):
        token = await self._ask("CreateJoinToken", role=NODE_ROLE_WORKER, valid_for={"seconds": DAY_S})
        proof, _ = joiner_leaf(JoinToken.parse(token.text).secret, JOINER_WORKER, utc_now())
        key_pem, csr_pem = new_key_and_csr()
        who = await self.manager.caller(proof)
        issued = await self._ask("IssueNodeCertificate", who, csr_pem=csr_pem, hostname=name, availability=availability)
        file = NodeFile(issued.node_id, issued.cluster_id, ROLE_WORKER, "127.0.0.1:2377", "", ())
        credentials = NodeCredentials(issued.ca_pem, issued.certificate_pem, key_pem)
        self._start_node(name, NodeIdentity(NodeStore(self._folder / name), file, credentials))
        await asyncio.sleep(1)

    def _start_node(self, name, identity):
        self.nodes[name] = Node(name, f"192.0.2.{len(self.nodes) + 1}", identity, self.manager, self.engines)
        self._start(name, self.nodes[name].run())

    def _start(self, name, work):
        self._running[name] = self._group.create_task(work)

    async def _keep_a_page_open(self):
        async for _ in self.manager.stream("WatchOverview", LOCAL_ADMIN, b""):
            pass


def _deploy(file, stack, variables):
    return convert(load([str(file)], name=stack, environ=variables), stack).request


async def _until(holds):
    async with asyncio.timeout(_DEADLINE_S):
        while not holds():  # noqa: ASYNC110 - the time is virtual
            await asyncio.sleep(0.5)
