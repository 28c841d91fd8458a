"""A leader with the real door, handlers and loop, whose stack `shop` follows a repository that is made up."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from swarm_api.control_pb2 import ChangeServicesRequest, DeployStackRequest
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import SERVICE, STACK_FOLLOW
from swarm_api.objects_pb2 import Secret, User
from swarm_api.stack_follows_pb2 import FollowStackRequest, FollowStatus, GetStackFollowRequest, SyncStackRequest
from swarm_manager.dispatcher.reports import Reports
from swarm_manager.dispatcher.sessions import Sessions
from swarm_manager.errors import DeniedError
from swarm_manager.git_checkout import CheckoutError, Deployed, Head, Remote
from swarm_manager.leader.branch_follower import BranchFollower
from swarm_manager.rpc.auth import LOCAL_ADMIN, USER, Caller, attempt_caller
from swarm_manager.rpc.permissions import SERVED
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.in_process_manager import door_to, handlers_of
from tests.unit.manager.stores import cluster, furnished, node

URL = "https://git.test/shop.git"
_METHODS = {
    method.name: method for file in SERVED for service in file.services_by_name.values() for method in service.methods
}


def deploy_of(version: str, stack: str = "shop", **fields: Any) -> DeployStackRequest:
    """Return a deploy of one service, whose image tells the version."""
    request = DeployStackRequest(name=stack, **{"allow_mount_changes": False, **fields})
    spec = request.services.add(annotations={"name": f"{stack}_web"}, replicated={"replicas": 1})
    spec.task.container.image = f"web:{version}"
    return request


def _user(name: str, role: str) -> User:
    return User(id=f"id-{name}", spec={"annotations": {"name": name}, "roles": [{"role": role, "namespace": "shop"}]})


def _secret(name: str) -> Secret:
    return Secret(id=f"id-{name}", spec={"annotations": {"name": name}, "data": f"data of {name}".encode()})


class Followed:
    """The manager, and at the same time the fake of `branch_follower.Git`. Ann deploys to shop, and Vera views it."""

    def __init__(self, store: Any = None) -> None:
        people = _user("ann", "deployer"), _user("vera", "viewer")
        self.store = store or furnished(cluster(), node("n1"), *people, _secret("shop_token"), _secret("blog_token"))
        self.door = door_to(handlers_of(self.store, Sessions(lambda: 0.0), Reports(self.store)))
        self.start_follower()
        self.head = "1"
        self.request_of = deploy_of
        self.broken: set[str] = set()  # commits that cannot be built
        self.warnings: tuple[str, ...] = ()
        self.read_error: CheckoutError | None = None
        self.fetch_error: Exception | None = None
        self.asked: list[Remote] = []
        self.fetched: list[str] = []
        self.pause: Callable[[str], Awaitable[object]] = lambda _: asyncio.sleep(0)
        self.on_process: Callable[[Caller, str], object] = lambda _, __: None
        self._callers: dict[Path, Caller] = {}

    def start_follower(self) -> None:
        self.follower = BranchFollower(self.store, self._serve, self)

    @property
    def follow(self) -> StackFollow | None:
        return self.store.snapshot.named(STACK_FOLLOW, "shop")

    @property
    def version(self) -> str | None:
        """The version that the service has."""
        service = self.store.snapshot.named(SERVICE, "shop_web")
        return None if service is None else service.spec.task.container.image.partition(":")[2]

    async def call(self, rpc: str, request: Message, who: str | Caller = "ann") -> Any:
        """Return the answer of an RPC; raise StatusError if it is refused."""
        if isinstance(who, str):
            who = LOCAL_ADMIN if who == "root" else Caller(USER, who, fingerprint=who, proof=b"a certificate")
        method = _METHODS[rpc]
        path = f"/{method.containing_service.full_name}/{rpc}"
        raw = await asyncio.create_task(self.door.handle(who, path, request.SerializeToString()))
        return GetMessageClass(method.output_type).FromString(raw)

    async def set_up(self, who: str = "ann", **settings: Any) -> None:
        spec = {"annotations": {"name": "shop"}, "url": URL, **settings}
        await self.call("FollowStack", FollowStackRequest(spec=spec), who)

    async def sync(self, *, resume: bool = True) -> None:
        await self.call("SyncStack", SyncStackRequest(name="shop", resume=resume))

    async def stop(self) -> Any:
        return await self.call("ChangeServices", ChangeServicesRequest(stack="shop", action="ACTION_STOP"))

    async def status(self, who: str = "ann") -> FollowStatus:
        return (await self.call("GetStackFollow", GetStackFollowRequest(name="shop"), who)).status

    async def poll(self) -> None:
        """Do what the leader does once a minute."""
        if (follow := self.follow) is not None:
            await self.follower.check(self.store.term, (follow.id, follow.generation))

    @contextlib.asynccontextmanager
    async def _serve(self, follow_id: str, number: int, path: Path) -> AsyncIterator[None]:
        try:
            self._callers[path] = attempt_caller(self.store.snapshot, follow_id, number)
        except DeniedError as error:
            raise CheckoutError(str(error)) from None
        yield

    async def head_of(self, remote: Remote) -> Head:
        self.asked.append(remote)
        head = self.head
        await self.pause("read")
        if self.read_error is not None:
            raise self.read_error
        return Head(remote.branch or "main", head)

    async def deploy_head(self, remote, stack, path, variables, serve, on_commit, on_output) -> Deployed:
        await self.pause("fetch")
        if self.fetch_error is not None:
            raise self.fetch_error
        commit = self.head
        self.fetched.append(commit)
        socket = Path(str(len(self.fetched)))
        await self.pause("fetched")
        await on_commit(commit, f"Subject of {commit}")
        on_output(f"Building {commit}\n")
        async with serve(socket):
            if commit in self.broken:
                await self.pause("failing")
                raise CheckoutError("The image could not be built.")
            self.on_process(self._callers[socket], commit)
            await self.pause("built")
            try:
                reply = await self.call("DeployStack", self.request_of(commit, stack), self._callers[socket])
            except StatusError as error:
                raise CheckoutError(str(error), is_outage=error.code.name == "UNAVAILABLE") from None
            on_output("".join(f"{note}\n" for note in reply.notes))
            await self.pause("deployed")
        return Deployed(commit, f"Subject of {commit}", is_changed=True, warnings=self.warnings)
