"""The Containers service: finds the task, decides whether the caller may do this, records it, and asks the node."""

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, aclosing
from functools import partial

from google.protobuf.message import Message
from swarm_api.containers_pb2 import (
    AttachRequest,
    AttachStart,
    CheckCommandOwnerResponse,
    CommandOwner,
    DeleteVolumeDataRequest,
    ExecRequest,
    ExecStart,
    ExportFilesRequest,
    FindTaskRequest,
    FindTaskResponse,
    ForwardRequest,
    GetArchiveRequest,
    InterruptCommandRequest,
    ListFileChangesRequest,
    ListProcessesRequest,
    ListProcessesResponse,
    LogSelection,
    NodeUsage,
    PauseTaskRequest,
    ProcessOutput,
    PutArchiveRequest,
    ReadEngineStatsRequest,
    ReadHealthLogRequest,
    ReadLogLinesRequest,
    ReadLogLinesResponse,
    ReadLogsRequest,
    ReadLogsResponse,
    ResizeTerminalRequest,
    RunRequest,
    RunStart,
    SignaledTask,
    SignalServicesRequest,
    SignalTaskRequest,
    StatPathRequest,
    WatchUsageRequest,
)
from swarm_api.control_pb2 import CreateServiceRequest, CreateServiceResponse, RemoveRequest
from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE, TASK, VOLUME, redacted
from swarm_api.naming import task_name
from swarm_api.objects_pb2 import Service, Task
from swarm_api.runtime.background_tasks import BackgroundTasks
from swarm_api.spec.values import WITHHELD
from swarm_api.states import has_options, message_of
from swarm_api.trace_pb2 import TraceNetworkRequest, TraceStep
from swarm_api.types_pb2 import ERROR_REASON_NODE_DOWN, Remedy

from swarm_manager.control.checks.volume_checks import refuse_used_volume
from swarm_manager.control.one_off_specs import one_off_spec
from swarm_manager.control.permitted import find, require
from swarm_manager.control.value_access import sees_values
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.releases import admitted_spec
from swarm_manager.dispatcher.tunnels import NodeCalls, answer_of, serialized
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.relay.entry import command_owner, is_revoked, require_entry
from swarm_manager.relay.first_request import split_first
from swarm_manager.relay.kept_logs import KeptLogFinder
from swarm_manager.relay.log_history import PresentAndKeptLogs, WasMeant
from swarm_manager.relay.log_lines import LogLinesCall
from swarm_manager.relay.log_selection import NodeLogs, Selection, TaskLogs
from swarm_manager.relay.logs import LogCall, selection_and_reads
from swarm_manager.relay.one_off import unstarted_job, wait_until_ready
from swarm_manager.relay.route_logs import RouteLogs
from swarm_manager.relay.signals import SignalCall
from swarm_manager.relay.targets import find_service, find_task, is_outdated
from swarm_manager.relay.trace.walk import Trace
from swarm_manager.relay.usage import UsageCall
from swarm_manager.relay.use_audit import Record, UseAudit, program_name
from swarm_manager.rpc.auth import caller, method
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.open_streams import open_stream
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.interface import Store

#: Makes another call for the caller of the RPC that runs: its method and request; the serialized answer.
Ask = Callable[[str, Message], Awaitable[bytes]]
CREATE_SERVICE, REMOVE_SERVICE = "/swarm.v1.Control/CreateService", "/swarm.v1.Control/RemoveService"
_AUDIT_VERBS = {
    "Attach": "attach to",
    "GetArchive": "copy from",
    "ExportFiles": "copy from",
    "ListFileChanges": "look into",
    "PutArchive": "copy to",
    "Forward": "forward to",
}
_READS_RECORDED = 100  # of one caller in a row, before those that repeat one are left out
_LONGEST_END = 64  # bytes; longer messages have output


class ContainerRpcs:
    """Every RPC of containers.proto.

    To add one: declare it in the .proto, answer it in `swarm_worker.rpc`, and relay it here.
    """

    def __init__(
        self, store: Store, nodes: NodeCalls, record: Record, ask: Ask, kept_logs: KeptLogFinder | None = None
    ) -> None:
        self._store = store
        self._nodes = nodes
        self._audit = UseAudit(store, record)
        self._ask = ask
        self._kept_logs = kept_logs or KeptLogFinder(store, nodes)
        self._background = BackgroundTasks()

    async def ListProcesses(self, request: ListProcessesRequest) -> bytes:
        """The processes in a task's container."""
        verb = "exec" if request.ps_options else "get"  # ps can also print the processes' variables, and so passwords
        task = await self._task(request.task_id, verb, "task")
        sparingly = partial(self._audit.recorded_sparingly, burst=_READS_RECORDED)
        recorded = self._audit.recorded if request.ps_options else sparingly
        async with recorded(task, verb="list processes of"):
            answer = await self._answer_of(task.node_id, request)
        view, name = self._store.snapshot, permission_name(task)
        may_enter = grants(view).may("exec", "task", name)  # and so read the command lines there
        return answer if may_enter or sees_values(view, SERVICE, name) else _without_arguments(answer)

    async def FindTask(self, request: FindTaskRequest) -> FindTaskResponse:
        """The task that one of the names stands for."""
        view = await self._store.catch_up()
        task, is_choice = find_task(view, request.names, only_deployed=request.only_deployed)
        found = FindTaskResponse(task=redacted(task), node=view.name_of_node(task.node_id), is_choice=is_choice)
        if is_outdated(view, task):
            found.is_outdated = True
        return found

    async def Exec(self, requests: AsyncIterator[ExecRequest]) -> AsyncIterator[bytes]:
        """What a command in a task's container writes, and how it ends."""
        first, requests = await split_first(requests, "input")
        start = first.start
        if start.dry_run:
            task = await self._task(start.task_id, "exec", "task")
            require_entry(self._store.snapshot, task, privileged=start.privileged)
            return
        start.ClearField("owner")
        if _outlives_caller(start):
            task = await self._task(start.task_id, "exec", "task")
            if owner := command_owner(self._store.snapshot, task.id, privileged=start.privileged):
                start.owner.CopyFrom(owner)
        program = program_name(start.command)
        async for output in self._relay(start.task_id, first, requests, start.privileged, program):
            yield output

    async def Attach(self, requests: AsyncIterator[AttachRequest]) -> AsyncIterator[bytes]:
        """What the first process of a task's container writes from now on, and how it ends."""
        first, requests = await split_first(requests, "input")
        first.start.ClearField("owner")
        async for output in self._relay(first.start.task_id, first, requests):
            yield output

    async def Run(self, requests: AsyncIterator[RunRequest]) -> AsyncIterator[bytes]:
        """What a command in a task of its own writes, and how it ends; then the task is removed."""
        first, requests = await split_first(requests, "input")
        start = first.start
        job, note = await self._job_for(start)
        is_left_to_leader = False
        try:
            if note:
                yield ProcessOutput(waits_for=note).SerializeToString()
            async for found in wait_until_ready(self._store, job.id, as_compose=bool(start.job_id)):
                if isinstance(found, str):
                    yield ProcessOutput(waits_for=found).SerializeToString()
                    continue
                owner = command_owner(self._store.snapshot, found.id) if _outlives_caller(start) else None
                attach = AttachStart(task_id=found.id, stdin=start.stdin, begin=True, detach=start.detach, owner=owner)
                attach.returned_targets.extend(start.returned_targets)
                if start.HasField("terminal"):
                    attach.terminal.CopyFrom(start.terminal)
                inputs = (AttachRequest(input=request.input) async for request in requests)
                async for output in self._relay(found.id, AttachRequest(start=attach), inputs, rpc="Attach"):
                    is_left_to_leader = is_left_to_leader or owner is not None or _has_exited_or_detached(output)
                    yield output
        finally:
            # A removal could reach the node before it sees the exit, and a success would count as a stop.
            if not is_left_to_leader:
                self._background.start(self._remove(job))

    async def InterruptCommand(self, request: InterruptCommandRequest) -> bytes:
        """Pass Ctrl-C on to a command. Only its caller knows its id."""
        task = await self._task(request.task_id, "exec", "task")
        async with self._audit.recorded(task, verb="exec"):
            return await self._answer_of(task.node_id, request)

    async def CheckCommandOwner(self, owner: CommandOwner) -> CheckCommandOwnerResponse:
        """Say whether a command on the calling node has to end."""
        view = await self._store.catch_up()
        task = view.tasks.get(owner.task_id)
        if task is None or task.node_id != caller().id:
            raise NotFoundError(f"This node has no task {owner.task_id}.")
        return CheckCommandOwnerResponse(revoked=is_revoked(view, task, owner))

    async def _job_for(self, start: RunStart) -> tuple[Service, str]:
        """Return the one-off job that a deploy has made, or make one, with what its user has to know."""
        view = await self._store.catch_up()
        if start.job_id:
            return unstarted_job(view, start.job_id), ""
        service = find_service(view, start.services)
        admitted = admitted_spec(service)
        create = CreateServiceRequest(spec=one_off_spec(admitted, start), request_id=new_id())
        job = CreateServiceResponse.FromString(await self._ask(CREATE_SERVICE, create)).service
        if admitted == service.spec:
            return job, ""
        return job, "the new release waits for its dependencies, so this command runs with the old one"

    async def StatPath(self, request: StatPathRequest) -> bytes:
        """What a path in a task's container is."""
        task = await self._task(request.task_id, "exec", "task")
        require_entry(self._store.snapshot, task)
        async with self._audit.recorded_sparingly(task, verb="look into"):
            return await self._answer_of(task.node_id, request)

    async def GetArchive(self, request: GetArchiveRequest) -> AsyncIterator[bytes]:
        """A path in a task's container as a tar archive."""
        async for chunk in self._relay(request.task_id, request):
            yield chunk

    async def PutArchive(self, requests: AsyncIterator[PutArchiveRequest]) -> bytes:
        """Extract a tar archive in a folder of a task's container."""
        first, requests = await split_first(requests, "data")
        (answer,) = [answer async for answer in self._relay(first.start.task_id, first, requests)]
        return answer

    async def ExportFiles(self, request: ExportFilesRequest) -> AsyncIterator[bytes]:
        """Yield the files of a task's container as a tar archive."""
        async for chunk in self._relay(request.task_id, request):
            yield chunk

    async def ListFileChanges(self, request: ListFileChangesRequest) -> AsyncIterator[bytes]:
        """Yield the paths in which a task's container differs from its image."""
        async for changes in self._relay(request.task_id, request, repeats=True):
            yield changes

    async def ResizeTerminal(self, request: ResizeTerminalRequest) -> bytes:
        """Set the size of the terminal of a task's first process."""
        task = await self._task(request.task_id, "exec", "task")
        require_entry(self._store.snapshot, task)
        async with self._audit.recorded_sparingly(task, verb="attach to"):
            return await self._answer_of(task.node_id, request)

    async def ReadHealthLog(self, request: ReadHealthLogRequest) -> bytes:
        """Return the latest results of a container's health check."""
        task = await self._task(request.task_id, "get", "log")
        return await self._answer_of(task.node_id, request)

    async def ReadEngineStats(self, request: ReadEngineStatsRequest) -> AsyncIterator[bytes]:
        """Yield the engine's counters of a task's container."""
        task = await self._task(request.task_id, "get", "task")
        stream = open_stream()
        stream.checks.append(lambda: require(self._store.snapshot, ["get"], "task", permission_name(task)))
        relayed = self._nodes.call(task.node_id, method(), serialized(request, None), stream.over)
        async with aclosing(relayed) as answers:
            async for answer in answers:
                yield answer

    async def Forward(self, requests: AsyncIterator[ForwardRequest]) -> AsyncIterator[bytes]:
        """What a port of a task sends.  The audit log has one record for many connections within a while."""
        first, requests = await split_first(requests, "data")
        start = first.start
        async for data in self._relay(start.task_id, first, requests, program=f"port {start.port}", repeats=True):
            yield data

    async def TraceNetwork(self, request: TraceNetworkRequest) -> AsyncIterator[TraceStep]:
        """The stages of the way from a task's container to a name or an address."""
        task = await self._task(request.task_id, "exec", "task")
        require_entry(self._store.snapshot, task)
        open_stream().checks.append(lambda: require_entry(self._store.snapshot, task))
        trace = Trace(self._store.snapshot, self._nodes, task, request)
        async with self._audit.recorded(task, verb="exec", program=trace.destination), aclosing(trace.steps()) as steps:
            async for step in steps:
                yield step

    async def SignalTask(self, request: SignalTaskRequest) -> bytes:
        """Send a signal to the first process of a task's container."""
        task = await self._task(request.task_id, "exec", "task")
        async with self._audit.recorded(task, verb="exec"):
            return await self._answer_of(task.node_id, request)

    async def PauseTask(self, request: PauseTaskRequest) -> bytes:
        """Freeze the processes of a task's container, or let them continue."""
        task = await self._task(request.task_id, "exec", "task")
        async with self._audit.recorded(task, verb="exec"):
            return await self._answer_of(task.node_id, PauseTaskRequest(task_id=task.id, paused=request.paused))

    async def SignalServices(self, request: SignalServicesRequest) -> AsyncIterator[SignaledTask]:
        """Signal, pause or unpause all running tasks of services."""
        async for answer in SignalCall(self._store, self._nodes, self._audit, request).answers():
            yield answer

    async def ReadLogLines(self, request: ReadLogLinesRequest) -> AsyncIterator[ReadLogLinesResponse]:
        """Yield what the containers of tasks print, as lines of text."""
        call = LogLinesCall(request)
        selection = await self._task_logs(call.selection, call.was_meant)
        logs = LogCall(self._store, self._nodes, selection, "ReadLogs")
        async with self._reading(selection), aclosing(call.answers(logs.answers)) as answers:
            async for answer in answers:
                yield answer

    async def ReadLogs(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncIterator[ReadLogsResponse | bytes]:
        """What the containers of tasks print."""
        wanted, requests = await selection_and_reads(requests)
        async for answer in self._logs(await self._task_logs(wanted), requests):
            yield answer

    async def ReadNodeLogs(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncIterator[ReadLogsResponse | bytes]:
        """What Raftswarm's own programs log."""
        wanted, requests = await selection_and_reads(requests)
        async for answer in self._logs(NodeLogs(await self._store.catch_up(), wanted), requests):
            yield answer

    async def ReadRouteLogs(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncIterator[ReadLogsResponse | bytes]:
        """The requests that routes have answered."""
        wanted, requests = await selection_and_reads(requests)
        async for answer in self._logs(RouteLogs(await self._store.catch_up(), wanted), requests):
            yield answer

    async def WatchUsage(self, request: WatchUsageRequest) -> AsyncIterator[NodeUsage]:
        """What the containers of tasks use."""
        await self._store.catch_up()
        call = UsageCall(self._store, self._nodes, request)
        async with aclosing(call.answers()) as answers:
            async for answer in answers:
                yield answer

    async def DeleteVolumeData(self, request: DeleteVolumeDataRequest) -> bytes:
        """Delete what one node has under a volume's name."""
        view = await self._store.catch_up()
        volume = find(view, VOLUME, request.volume)
        require(view, ["remove"], "volume", permission_name(volume))
        refuse_used_volume(view, volume)
        request.keep_folder = all(data.node_id != request.node_id for data in volume.data)
        if request.keep_folder and not has_options(volume):
            where = view.name_of_node(request.node_id)
            raise NotFoundError(f"Node {where} has no data of the volume {request.volume}.")
        request.volume = volume.spec.annotations.name  # the caller may have given its id, and the node knows names only
        async with self._audit.recorded(volume, verb="remove"):
            return await self._answer_of(request.node_id, request)

    # -------------------------------------------------------------------------------------------- parts

    async def _task_logs(self, wanted: LogSelection, was_meant: WasMeant | None = None) -> Selection:
        view = await self._store.catch_up()
        if not wanted.HasField("history"):
            return TaskLogs(view, wanted)
        history = PresentAndKeptLogs(view, wanted, was_meant)
        await history.gather(view, self._kept_logs)
        history.check(self._store.snapshot)  # roles may have changed while the nodes were asked
        return history

    async def _logs(
        self, selection: Selection, requests: AsyncIterator[ReadLogsRequest]
    ) -> AsyncIterator[ReadLogsResponse | bytes]:
        """The logs of a selection, for as long as the caller may read them."""
        logs = LogCall(self._store, self._nodes, selection)
        async with self._reading(selection), aclosing(logs.answers(requests)) as answers:
            async for answer in answers:
                yield answer

    def _reading(self, selection: Selection) -> AbstractAsyncContextManager[None]:
        """Record that the caller reads these logs, and end its stream when it may no longer do so."""
        open_stream().checks.append(lambda: selection.check(self._store.snapshot))
        return self._audit.recorded_sparingly(*selection.things, verb="read logs of", burst=_READS_RECORDED)

    async def _task(self, text: str, verb: str, kind: str) -> Task:
        """The task with this id or prefix of one; the caller must have a permission for its service.

        Raises NotFoundError, DeniedError, and RefusedError when the task has no node, or one that is down.
        """
        view = await self._store.catch_up()
        task = find(view, TASK, text)
        require(view, [verb], kind, permission_name(task))
        node = view.name_of_node(task.node_id)
        if not task.node_id:
            why = task.status.err or message_of(task.status) or "it was just created"
            raise RefusedError(f"Task {task_name(task, node)} is on no node yet: {why}")
        if view.node_is_gone(task.node_id):
            remedy = Remedy(
                action="Bring the node back, or use the task that replaces this one.",
                cli=f"bring it back, or see 'swarm-cli service ps {permission_name(task)}' for what replaces the task",
            )
            why = f"Task {task_name(task, node)} is on node {node}, which is down"
            raise RefusedError(why, remedy, reason=ERROR_REASON_NODE_DOWN)
        return task

    async def _relay(
        self,
        task_id: str,
        first: Message,
        others: AsyncIterator[Message] | None = None,
        privileged: bool = False,
        program: str = "",
        rpc: str = "",
        repeats: bool = False,
    ) -> AsyncGenerator[bytes, None]:
        """The node's answers to a stream of requests that enters a container, for as long as the caller may do so.

        `rpc` is what the node is asked for, if it is not the RPC that runs; `repeats`: one record stands for many.
        """
        task = await self._task(task_id, "exec", "task")

        def check() -> None:
            require_entry(self._store.snapshot, task, privileged=privileged)

        check()
        stream = open_stream()
        stream.checks.append(check)
        relayed = self._nodes.call(task.node_id, rpc or method(), serialized(first, others), stream.over)
        verb = _AUDIT_VERBS.get(method(), "exec")
        recorded = self._audit.recorded_sparingly if repeats else self._audit.recorded
        async with recorded(task, verb=verb, program=program), aclosing(relayed) as answers:
            async for answer in answers:
                yield answer

    async def _answer_of(self, node_id: str, request: Message) -> bytes:
        """A node's answer to the RPC that runs, which has one."""
        return await answer_of(self._nodes, node_id, method(), request)

    async def _remove(self, job: Service) -> None:
        """Remove a one-off job; if that fails, the leader does so later."""
        if job.id not in self._store.snapshot.services:
            return  # the leader was faster
        with contextlib.suppress(StatusError):
            await self._ask(REMOVE_SERVICE, RemoveRequest(id=job.id, request_id=new_id()))


def _outlives_caller(start: ExecStart | RunStart) -> bool:
    return start.outlives_caller and not (start.detach or start.HasField("terminal"))


def _has_exited_or_detached(output: bytes) -> bool:
    if len(output) >= _LONGEST_END:
        return False
    message = ProcessOutput.FromString(output)
    return message.HasField("end") and not message.end.error


def _without_arguments(answer: bytes) -> bytes:
    """Return a list of processes with only the programs of their command lines, which are in the last column."""
    listed = ListProcessesResponse.FromString(answer)
    for process in listed.processes:
        if process.values and " " in process.values[-1]:
            program = process.values[-1].partition(" ")[0]
            process.values[-1] = f"{program} {WITHHELD}"
    return listed.SerializeToString()
