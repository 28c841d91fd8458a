"""Runs the blocking steps of tasks on threads: each ends with the event that the core waits for.

Starts and stops have separate pools, so that stopping a hundred containers does not delay the start of one.  Pulls have
a third pool, and tasks that need the same image with the same login share one pull.
"""

import asyncio
import contextlib
import functools
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Protocol, TypeVar
from weakref import WeakValueDictionary

import structlog
from swarm_api.images.image_names import digest_in, local_name, needed_images, parse_image, pinned_name
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.runtime._restarts import note_failure
from swarm_api.runtime.background_tasks import SharedTasks
from swarm_api.spec.templates import TemplateError, Values, expand, expand_container, values_of
from swarm_api.specs_pb2 import ContainerSpec, Hook
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import ExpectedData, FoundData, RegistrySource

from swarm_worker.core import effects
from swarm_worker.core.events import (
    Container,
    DataCompared,
    DataFound,
    Event,
    FetchAdvanced,
    FilesPut,
    HooksEnded,
    Phase,
    PullAdvanced,
    Step,
    StepDeferred,
    StepDone,
    StepRefused,
)
from swarm_worker.tasks.binds import provide_sources, refuse_detours
from swarm_worker.tasks.busy_registries import outlast_busy_registry
from swarm_worker.tasks.comparisons import Comparisons
from swarm_worker.tasks.files import TaskFiles
from swarm_worker.tasks.project_folders import fill_folders, with_folder_volumes, without_unfilled_volumes
from swarm_worker.tasks.resolv_conf import node_domains, resolv_conf
from swarm_worker.tasks.runtime import (
    CreateOrder,
    DownloadFailedError,
    EngineError,
    ImageMissingError,
    ImageRefusedError,
    NotFoundError,
    PullFailedError,
    RefusedError,
    Runtime,
    UnavailableError,
    UnusableError,
)
from swarm_worker.tasks.whole_folders import require_whole_folders
from swarm_worker.volumes.identity import describe_folder, identify_volume

MAX_PARALLEL_STARTS = 8
MAX_PARALLEL_STOPS = 4
MAX_PARALLEL_PULLS = 3
HOOK_POLL_INTERVAL_S = 0.2  # asking, rather than waiting on a thread: a hook may never end

T = TypeVar("T")
log = structlog.get_logger(__name__)


#: Has the image of this name on the node: from other nodes, or by the pull that it is given. It says what it is doing.
#: RefusedError says where it looked; UnavailableError: try again.
ProvideImage = Callable[[str, Callable[[], Awaitable[None]], Callable[[str], None]], Awaitable[None]]


async def only_pull(_image: str, pull: Callable[[], Awaitable[None]], _progress: Callable[[str], None]) -> None:
    """`ProvideImage` without other nodes."""
    await pull()


#: Takes the name of an image and a pinned name. If that image is on the node and has the id in the pin, it gets the
#: pinned name too. Returns whether it did.
PinCopy = Callable[[str, str], Awaitable[bool]]


async def no_copy(_image: str, _pinned: str) -> bool:
    """`PinCopy` without an image store."""
    return False


class FileContent(Protocol):
    """A secret or config: SecretAssignment and ConfigAssignment both match."""

    name: str
    data: bytes
    templating: bool  # whether its templates are expanded


class Addressing(Protocol):
    """What a container needs to know about the node's networks; implemented by `net.network.NodeNetwork`."""

    def container_dns(self, task: Task) -> Sequence[str]:
        """The name servers of the task's container; none outside overlay networks."""

    def mac_of(self, address: str) -> str:
        """The MAC address of the container that has this overlay address."""


class TaskExecutor:
    """Carries out the core's effects on a container engine."""

    def __init__(
        self,
        runtime: Runtime,
        addressing: Addressing,
        files: TaskFiles,
        content: Callable[[str], FileContent],
        sources: Callable[[str], Sequence[RegistrySource]],
        node: Callable[[], Awaitable[NodeDescription]],
        post: Callable[[Event], None],
        *,
        node_id: str,
        cluster_id: str,
        provide_image: ProvideImage,
        provide_by_pull: ProvideImage,
        pin_copy: PinCopy = no_copy,
        files_id: Callable[[str], str] = str,
    ) -> None:
        """`content` returns a secret or config by its key, `node` this node's description; `post` takes progress.

        `files_id` returns `TaskRecord.files_id` for the id of a task.
        """
        self._runtime = runtime
        self._addressing = addressing
        self._files = files
        self._content = content
        self._sources = sources  # of a task's image, by the task's id
        self._node = node
        self._post = post
        self._node_id, self._cluster_id = node_id, cluster_id
        self._starts = ThreadPoolExecutor(MAX_PARALLEL_STARTS, "start")
        self._stops = ThreadPoolExecutor(MAX_PARALLEL_STOPS, "stop")
        self._pulls = ThreadPoolExecutor(MAX_PARALLEL_PULLS, "pull")
        self.comparisons = Comparisons(runtime.lasting_folder)
        #: By task id: what is called once, on a thread, when the task's folders have their files and its start is next.
        self.before_start: dict[str, Callable[[], None]] = {}
        self._pulling: SharedTasks[None] = SharedTasks()  # by image and logins
        self._pull_turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by image
        self._provide_image = provide_image
        self._provide_by_pull = provide_by_pull  # always pulls
        self._pin_copy = pin_copy
        self._files_id = files_id
        # By files id: the removal of a task's files must not overtake the writes of its successor.
        self._file_turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._providing: dict[tuple[str, str], tuple[asyncio.Future[None], list[str]]] = {}  # with the tasks that wait

    async def run(self, effect: effects.EngineEffect) -> Event:
        """Carry out an effect; the event tells the outcome."""
        match effect:
            case effects.Identify(task_id, expected):
                found = self._run_in(self._starts, lambda: DataFound(task_id, tuple(map(self._identify, expected))))
                return await _outcome(task_id, Step.IDENTIFY, found)
            case effects.Prepare(task):
                return await _outcome(task.id, Step.PREPARE, self._prepare(task))
            case effects.Start(task_id):
                return await _outcome(task_id, Step.START, self._start(effect))
            case effects.Compare(task_id):
                return DataCompared(task_id, await self.comparisons.unchanged_mounts(task_id))
            case effects.PutFiles(task):
                await self._put_files(task)
                return FilesPut(task.id)
            case effects.Inspect(task_id, container_id):
                inspected = self._run_in(self._starts, self._runtime.inspect, container_id)
                return await _outcome(task_id, Step.INSPECT, inspected)
            case effects.Reconfigure(task):
                return await _outcome(task.id, Step.RECONFIGURE, self._reconfigure(effect))
            case effects.RunHooks(task_id, container_id, hooks, before_stop):
                return HooksEnded(task_id, before_stop, await self._run_hooks(container_id, hooks))
            case effects.Signal(task_id, container_id, signal):
                sent = self._run_in(self._stops, self._runtime.signal, container_id, signal)
                return await _outcome(task_id, Step.SIGNAL, sent)
            case effects.Remove(task_id, container_id):
                removed = self._run_in(self._stops, self._runtime.remove, container_id)
                return await _outcome(task_id, Step.REMOVE, removed)

    async def with_images(self, assigned: Task) -> Task:
        """Check a task and get its images, for a caller that makes the container. Return it without templates."""
        task = _expand_templates(assigned, values_of(assigned, self._node_id, await self._node()))
        await self._run_in(self._starts, refuse_detours, assigned, task)
        await self._provide_missing(assigned, task)
        return task

    async def order_for(self, task: Task) -> CreateOrder:
        """Write the secrets and configs of such a task, and pin its binds."""
        values = values_of(task, self._node_id, await self._node())
        without_unfilled_volumes(task.spec.container)
        return await self._run_in(self._starts, self._order, task, values)

    async def resync(self) -> None:
        """List the engine's containers again; the runtime's listener receives the list."""
        await self._run_in(self._stops, self._runtime.resync)

    async def describe(self) -> NodeDescription:
        """The machine and its engine as they are now."""
        return await self._run_in(self._stops, self._runtime.describe)

    async def passes_check(self, check: effects.CheckEarly) -> bool:
        """Carry out the effect. Return whether the check has passed."""
        hook = Hook(command=check.command)
        with contextlib.suppress(TimeoutError, EngineError):  # the engine's own checks follow
            async with asyncio.timeout(check.duration_s):
                while True:
                    await asyncio.sleep(check.pause_s)
                    if await self._exit_code_of(check.container_id, hook) == 0:
                        return True
        return False

    async def forget_files(self, files_id: str) -> None:
        """Remove the secrets and configs of a task that has ended."""
        async with self._turn_for(files_id):
            await self._run_in(self._stops, self._files.remove, files_id)

    async def update_resolv_confs(self, tasks: Sequence[Task]) -> None:
        """Write the name servers of running containers again: they change when a node joins or leaves a network."""

        def update() -> None:
            domains = node_domains()
            for task in tasks:
                self._files.update_resolv_conf(self._files_id(task.id), self._resolv_conf(task, domains))

        await self._run_in(self._stops, update)

    async def sweep_files(self, task_ids: frozenset[str]) -> None:
        """Remove the secrets and configs of all tasks but these."""
        await self._run_in(self._stops, self._files.keep_only, task_ids)

    async def release_binds(self, files_id: str) -> None:
        """Remove the pinned binds of a task whose container is gone."""
        async with self._turn_for(files_id):
            await self._run_in(self._stops, self._files.binds.release, files_id)

    async def sweep_binds(self, task_ids: frozenset[str]) -> None:
        """Remove the pinned binds of all tasks but these."""
        await self._run_in(self._stops, self._files.binds.keep_only, task_ids)

    def close(self) -> None:
        """Start no further calls. Those under way end by themselves."""
        for work, _ in self._providing.values():
            work.cancel()
        self.comparisons.close()
        for pool in (self._starts, self._stops, self._pulls):
            pool.shutdown(wait=False, cancel_futures=True)

    def _turn_for(self, files_id: str) -> asyncio.Lock:
        return self._file_turns.setdefault(files_id, asyncio.Lock())

    def _identify(self, expected: ExpectedData) -> FoundData:
        if expected.name.startswith("/"):
            return describe_folder(expected.name)
        try:
            folder = self._runtime.volume_folder(expected.name)
        except NotFoundError:
            return FoundData(name=expected.name)
        return identify_volume(expected.name, folder, self._cluster_id, expected.id if expected.is_new else "")

    async def _prepare(self, assigned: Task) -> Container:
        node = await self._node()
        values = values_of(assigned, self._node_id, node)
        task = _expand_templates(assigned, values)
        await self._run_in(self._starts, _prepare_binds, assigned, task, node.hostname)
        task = with_folder_volumes(task, node)
        why_new = ""
        if task.takes_over:
            try:
                return await self._take_over(task, values)
            except UnusableError as error:
                why_new = str(error)
                log.warning("a container is not taken over", task_id=task.id, reason=f"it {why_new}")
        return replace(await self._make(assigned, task, values), why_new=why_new)

    async def _take_over(self, task: Task, values: Values) -> Container:
        try:
            earlier = await self._run_in(self._starts, self._runtime.inspect, task.takes_over)
        except NotFoundError as error:
            raise UnusableError("is gone") from error
        if earlier.phase is Phase.RUNNING:
            raise UnavailableError("The container that it takes over still runs.")
        files_id = earlier.first_task_id or earlier.task_id
        async with self._turn_for(files_id):
            order = await self._run_in(self._starts, self._order, task, values, files_id)
        return await self._run_in(self._starts, self._runtime.take_over, order, earlier.id)

    async def _make(self, assigned: Task, task: Task, values: Values) -> Container:
        spec = task.spec.container
        if spec.pull_policy == ContainerSpec.PULL_POLICY_ALWAYS and local_name(spec) == spec.image:  # not pinned
            pull = functools.partial(self._pull, [task.id], spec.image)
            progress = functools.partial(self._report_fetch, [task.id])
            await outlast_busy_registry(lambda: self._provide_by_pull(spec.image, pull, progress), progress)
        try:
            return await self._run_in(self._starts, self._create, task, values)
        except ImageMissingError:
            await self._provide_missing(assigned, task)
        return await self._run_in(self._starts, self._create, task, values)

    async def _provide_missing(self, assigned: Task, task: Task) -> None:
        for image in needed_images(task.spec.container):
            if not await self._run_in(self._starts, self._runtime.has_image, image):
                is_known = image in needed_images(assigned.spec.container)  # managers expand no template
                await self._provide(task, image, self._provide_image if is_known else self._provide_by_pull)

    async def _provide(self, task: Task, image: str, provide: ProvideImage) -> None:
        """Get a missing image, once for the tasks of a service: another one may have other credentials."""
        spec = task.spec.container
        key = (task.service_id, image)

        async def pull() -> None:
            if spec.pull_policy == ContainerSpec.PULL_POLICY_NEVER:
                shown = spec.image if image == local_name(spec) else image
                raise ImageRefusedError(f"image {shown} is not on this node, and its pull policy is never")
            await self._pull(waiting, image)

        def progress(text: str) -> None:
            self._report_fetch(waiting, text)

        async def obtain() -> None:
            is_pinned_tag = image == local_name(spec) != spec.image and not digest_in(spec.image)
            if is_pinned_tag and await self._pin_copy(spec.image, image):
                return
            try:
                await provide(image, pull, progress)
            except RefusedError as refusal:
                if not is_pinned_tag or spec.pull_policy == ContainerSpec.PULL_POLICY_NEVER:
                    raise
                await self._pull_by_tag(waiting, spec, refusal)

        if key not in self._providing:
            self._providing[key] = (asyncio.ensure_future(outlast_busy_registry(obtain, progress)), [])
            self._providing[key][0].add_done_callback(lambda _: self._providing.pop(key))
        work, waiting = self._providing[key]
        waiting.append(task.id)
        await asyncio.shield(work)

    async def _pull_by_tag(self, task_ids: Sequence[str], spec: ContainerSpec, refusal: RefusedError) -> None:
        """Look for a pinned image behind its tag, because no registry serves an image by its id.

        The tag itself stays as it is on this node: on a manager's machine it would decide the next deploy.
        """
        sources = self._sources_for(task_ids, spec.image)
        try:
            digest = await self._run_in(self._pulls, self._runtime.resolve, spec.image, sources)
        except RefusedError:
            raise refusal from None
        if (latest := pinned_name(spec.image, digest)) == local_name(spec):  # that pull has just failed
            raise refusal
        if not await self._run_in(self._starts, self._runtime.has_image, latest):
            pull = functools.partial(self._pull, task_ids, latest)
            await self._provide_by_pull(latest, pull, functools.partial(self._report_fetch, task_ids))
        if not await self._pin_copy(latest, local_name(spec)):
            raise RefusedError(f"{refusal}; its registry has another image named {spec.image}")

    def _sources_for(self, task_ids: Sequence[str], image: str) -> Sequence[RegistrySource]:
        sources = next(filter(None, map(self._sources, task_ids)), ())  # a task that is gone has no login
        is_elsewhere = sources and sources[-1].host != parse_image(image).registry  # as a mounted image may be
        return () if is_elsewhere else sources

    def _report_fetch(self, task_ids: Sequence[str], text: str) -> None:
        for task_id in task_ids:
            self._post(FetchAdvanced(task_id, text))

    async def _run_hooks(self, container_id: str, hooks: Sequence[Hook]) -> str:
        """Why the first hook that failed did; empty when all succeeded."""
        for number, hook in enumerate(hooks, start=1):
            try:
                await self._run_hook(container_id, hook)
            except EngineError as error:
                log.warning("hook failed", container_id=container_id, hook=number, error=str(error))
                return f"hook {number} failed: {error}"
        return ""

    async def _run_hook(self, container_id: str, hook: Hook) -> None:
        if code := await self._exit_code_of(container_id, hook):
            raise RefusedError(f"it exited with code {code}")

    async def _exit_code_of(self, container_id: str, hook: Hook) -> int:
        run_id = await self._run_in(self._starts, self._runtime.start_hook, container_id, hook)
        while True:
            code = await self._run_in(self._starts, self._runtime.hook_exit_code, run_id)
            if code is not None:
                return code
            await asyncio.sleep(HOOK_POLL_INTERVAL_S)

    async def _start(self, start: effects.Start) -> Container:
        if start.standalone is not None:
            await self._renew_files(start.standalone)
        if start.compared is not None:
            values = values_of(start.compared, self._node_id, await self._node())
            await self._run_in(self._starts, self.comparisons.begin, _expand_templates(start.compared, values))
        if start.with_files is not None:
            await self._fill_folders(start.with_files, is_start=True)
        if (prepare := self.before_start.pop(start.task_id, None)) is not None:
            await self._run_in(self._starts, prepare)
        return await self._run_in(self._starts, self._runtime.start, start.container_id)

    async def _put_files(self, task: Task) -> None:
        """A failure ends no running task."""
        try:
            await self._fill_folders(task, is_start=False)
        except (EngineError, OSError, KeyError) as error:
            log.warning("files not put back", task_id=task.id, error=str(error))

    async def _fill_folders(self, task: Task, *, is_start: bool) -> None:
        node, folder_of = await self._node(), self._runtime.volume_folder
        await self._run_in(
            self._starts,
            lambda: fill_folders(task, node, lambda key: self._content(key).data, folder_of, is_start=is_start),
        )

    async def _reconfigure(self, effect: effects.Reconfigure) -> Container:
        order = await self._renew_files(effect.task)
        return await self._run_in(
            self._starts, lambda: self._runtime.reconfigure(order, effect.container_id, is_attached=effect.is_attached)
        )

    async def _renew_files(self, assigned: Task) -> CreateOrder:
        """Check and provide again what a container mounts: any time may have passed since it was created."""
        values = values_of(assigned, self._node_id, await self._node())
        task = _expand_templates(assigned, values)
        await self._run_in(self._starts, refuse_detours, assigned, task)
        return await self._run_in(self._starts, self._order, task, values)

    def _create(self, task: Task, values: Values) -> Container:
        return self._runtime.create(self._order(task, values))

    def _order(self, task: Task, values: Values, files_id: str = "") -> CreateOrder:
        files = self._files.write(task, lambda key: _file_data(self._content(key), values), files_id)
        return CreateOrder(
            self._files.binds.pin(task, files_id),
            self._cluster_id,
            self._node_id,
            tuple(self._addressing.container_dns(task)),
            tuple(self._addressing.mac_of(a.address) if a.address else "" for a in task.networks),
            (
                *files,
                *self._files.write_resolv_conf(task, self._resolv_conf(task), files_id),
                *self._files.shared_resolv_conf(self._files_id(task.shares_network_of)),
                *self._files.docker_view_of(task),
            ),
        )

    def _resolv_conf(self, task: Task, domains: Sequence[str] | None = None) -> str:
        resolvers = self._addressing.container_dns(task)
        return resolv_conf(resolvers, task.spec.container.dns_config, domains) if resolvers else ""

    async def _pull(self, task_ids: Sequence[str], image: str) -> None:
        """Pull for tasks of one service."""
        for task_id in task_ids:
            self._post(PullAdvanced(task_id, is_complete=False))
        sources = self._sources_for(task_ids, image)
        loop = asyncio.get_running_loop()

        def progress(text: str) -> None:
            loop.call_soon_threadsafe(self._report_fetch, task_ids, text)

        async def pull() -> None:
            async with self._pull_turns.setdefault(image, asyncio.Lock()):  # they would remove each other's tags
                log.info("pulling image", image=image)
                await self._run_in(self._pulls, self._runtime.pull, image, sources, progress)

        try:
            await self._pulling.result((image, *(source.SerializeToString() for source in sources)), pull)
        except UnavailableError:
            raise
        except EngineError as error:
            is_here = await self._run_in(self._starts, self._runtime.has_image, image)  # with the policy `always`
            reason = f"image {image} {'' if is_here else 'is not on this node and '}could not be pulled: {error}"
            raise (type(error) if isinstance(error, PullFailedError) else PullFailedError)(reason) from error
        for task_id in task_ids:
            self._post(PullAdvanced(task_id, is_complete=True))

    async def _run_in(self, pool: ThreadPoolExecutor, function: Callable[..., T], *args: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(pool, function, *args)


def _prepare_binds(assigned: Task, task: Task, hostname: str) -> None:
    refuse_detours(assigned, task)
    provide_sources(task, hostname)
    require_whole_folders(task)


def _expand_templates(task: Task, values: Values) -> Task:
    """A copy of the task with its templates expanded. Raises RefusedError for an invalid template."""
    expanded = Task()
    expanded.CopyFrom(task)
    if is_standalone(task):  # Docker leaves braces as they are
        return expanded
    try:
        expanded.spec.container.CopyFrom(expand_container(task.spec.container, values))
    except TemplateError as error:
        raise RefusedError(f"{error}.") from error
    return expanded


def _file_data(content: FileContent, values: Values) -> bytes:
    """The contents of the task's file. Raises RefusedError for an invalid template."""
    if not content.templating:
        return content.data
    try:
        return expand(content.data.decode(), values).encode()
    except UnicodeDecodeError as error:
        raise RefusedError(f"{content.name} has templates, but is not UTF-8 text.") from error
    except TemplateError as error:
        raise RefusedError(f"In {content.name} {error}.") from error


async def _outcome(task_id: str, step: Step, work: Awaitable[Container | DataFound | None]) -> Event:
    """Wait for a step and turn its result, or its error, into the event for the core."""
    try:
        result = await work
    except UnavailableError as error:
        return StepDeferred(task_id, step, str(error))
    except PullFailedError as error:
        return StepRefused(
            task_id,
            step,
            str(error),
            is_image_refused=isinstance(error, ImageRefusedError),
            has_pull_failed=True,
            has_download_failed=isinstance(error, DownloadFailedError),
        )
    except EngineError as error:
        return StepRefused(task_id, step, str(error))
    except OSError as error:
        return StepRefused(task_id, step, f"the node failed: {error}")
    except Exception as error:  # noqa: BLE001 - without an outcome, the task would wait for this step for ever
        note_failure("task steps", error, f"task {task_id}")
        return StepDeferred(task_id, step, f"the node failed unexpectedly ({type(error).__name__})")
    return result if isinstance(result, DataFound) else StepDone(task_id, step, result)
