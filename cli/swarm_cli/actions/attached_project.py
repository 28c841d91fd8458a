"""`compose up` without `-d`: follows the logs of a deploy until its containers end."""

import threading
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from swarm_api.client.errors import ClientError
from swarm_api.client.log_merge import LogLine, LogOptions
from swarm_api.client.waiting import follow
from swarm_api.containers_pb2 import LogSelection
from swarm_api.control_pb2 import DeployStackResponse, WaitServicesResponse
from swarm_api.kinds import name_of
from swarm_api.naming import task_name
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_stopped
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.states import is_failure, shown_exit_code
from swarm_api.types_pb2 import RESTART_ORIGIN_DEFAULT, TASK_STATE_COMPLETE

from swarm_cli.actions.deploy import running_services
from swarm_cli.actions.stopped_tasks import STOPPED_CODE
from swarm_cli.actions.wait import Wait, wait_for
from swarm_cli.errors import CliError
from swarm_cli.render.logs import LogStyle, LogWriter
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session


@dataclass(frozen=True, slots=True)
class Ending:
    """When to stop following, apart from the end of all services whose logs are shown."""

    at_first_exit: bool = False
    only_failures: bool = False
    code_from: str = ""  #: the full name of the service whose exit code counts


class AttachedProject:
    """The services of one deploy, from that deploy on."""

    def __init__(self, session: Session, response: DeployStackResponse, style: LogStyle) -> None:
        self._session, self._response = session, response
        self._ids = running_services(response)
        self._writer = LogWriter(style)
        self._selection = LogSelection()
        self._options = LogOptions(since=response.decided_at)
        self._printed: Counter[str] = Counter()  # lines, by task
        self._printing = threading.Lock()
        self._is_following = True

    def follow_logs(self, *, only: Collection[str], without: Collection[str]) -> None:
        """Print the services' lines in the background; with `only`, of just those services."""
        names = (change.name for change in self._response.changes if change.id in self._ids)
        self._selection.services.extend(name for name in names if name not in without and (name in only or not only))
        if self._selection.services:
            threading.Thread(target=self._follow, name="logs", daemon=True).start()

    def wait(self, ending: Ending, timeout_s: float) -> int:
        """Return the exit code when it is over, after the last lines. Raises the errors of a start that fails."""
        try:
            started = Wait(quiet=True, timeout_s=timeout_s, until="started")
            wait_for(self._session, self._ids, started, said=self._response.warnings)
            code = self._until_end(ending) if self._ids else 0
        except KeyboardInterrupt:
            echo("\nDetached: the services keep running, and 'swarm-cli compose stop' stops them.", err=True)
            raise
        finally:
            with self._printing:
                self._is_following = False
        self._print_rest()
        return code

    def _follow(self) -> None:
        try:
            client = self._session.connect()
            for lines in client.logs(self._selection, replace(self._options, follow=True), on_problem=self._warn):
                with self._printing:
                    if not self._is_following:
                        return
                    self._printed.update(line.source.id for line in lines)
                    self._writer.write(lines)
        except ClientError as error:
            self._warn(f"The logs are not followed any more. {error}")
        except BrokenPipeError:  # no one reads them
            return

    def _warn(self, problem: str) -> None:
        if self._is_following:
            warn(problem)

    def _print_rest(self) -> None:
        """Print the lines that were still on their way: the last ones usually say why a container has exited."""
        with suppress(ClientError):
            for lines in self._session.client.logs(self._selection, self._options) if self._selection.services else ():
                self._writer.write([line for line in lines if self._is_new(line)])

    def _is_new(self, line: LogLine) -> bool:
        self._printed[line.source.id] -= 1
        return self._printed[line.source.id] < 0

    def _until_end(self, ending: Ending) -> int:
        client = self._session.client
        shown = [change.id for change in self._response.changes if change.name in self._selection.services]
        ending_ids = [one for one in self._ids if one in shown or ending.at_first_exit or not shown]
        for answer in follow(client.connection, self._ids, since_version=client.written_version):
            exits = self._exits() if ending.at_first_exit else []
            counted = _without_awaited(exits, answer.services.values(), ending.code_from)
            if counted := [task for task in counted if is_failure(task.status) or not ending.only_failures]:
                echo(f"{task_name(counted[0], '')} exited with code {shown_exit_code(counted[0].status)}.", err=True)
                return _code_to_return(ending, counted[0], exits)
            if not any(_goes_on(answer, service_id) for service_id in ending_ids):
                _refuse_failures(answer, ending_ids)
                is_cut_short = ending.at_first_exit and any(_is_cut_short(answer, one) for one in ending_ids)
                if is_cut_short and not ending.code_from:
                    return STOPPED_CODE
                return _code_to_return(ending, None, exits)
        return 0

    def _exits(self) -> list[Task]:
        """Return the tasks that have ended by themselves since the deploy, in that order."""
        since_ns = self._response.decided_at.ToNanoseconds()
        tasks = self._session.client.tasks.list(service_ids=self._ids)
        ended = (task for task in tasks if task.status.state == TASK_STATE_COMPLETE or is_failure(task.status))
        recent = (task for task in ended if task.status.timestamp.ToNanoseconds() >= since_ns)
        return sorted(recent, key=lambda task: task.status.timestamp.ToNanoseconds())


def _without_awaited(exits: Sequence[Task], services: Iterable[Service], named: str) -> list[Task]:
    """Leave out the one-shots whose success other services wait for: their end is no reason to stop, unless named."""
    needs = (need for service in services for need in service.spec.depends_on)
    awaited = {need.service for need in needs if need.condition == ServiceDependency.CONDITION_COMPLETED}
    return [task for task in exits if task.service_annotations.name not in awaited - {named}]


def _goes_on(answer: WaitServicesResponse, service_id: str) -> bool:
    progress = answer.progress[service_id]
    is_awaited = progress.verdict == progress.VERDICT_WAITING and not _is_given_up(answer, service_id)
    return bool(progress.running or progress.paused) or is_awaited


def _is_cut_short(answer: WaitServicesResponse, service_id: str) -> bool:
    """Return whether a service that no longer runs was removed, stopped or lost, rather than having finished."""
    service = answer.services.get(service_id)
    if service is None or answer.progress[service_id].failed:
        return True
    return is_stopped(service.spec) and not service.spec.HasField("schedule")


def _is_given_up(answer: WaitServicesResponse, service_id: str) -> bool:
    """Return whether the cluster tries a service again whose container docker compose would have left exited."""
    progress, service = answer.progress[service_id], answer.services.get(service_id)
    if service is None:
        return False
    return progress.dead_end or (service.restart_origin == RESTART_ORIGIN_DEFAULT and bool(progress.latest_failure))


def _refuse_failures(answer: WaitServicesResponse, service_ids: Iterable[str]) -> None:
    for service_id in service_ids:
        if _is_given_up(answer, service_id):
            failure = answer.progress[service_id].latest_failure
            raise CliError(
                f"Service {name_of(answer.services[service_id])} has failed ({failure}), and the "
                "cluster keeps trying; 'swarm-cli compose stop' ends that, and 'restart: \"no\"' runs it only once."
            )
        progress, service = answer.progress[service_id], answer.services.get(service_id)
        if progress.failed and service is not None and service.restart_origin == RESTART_ORIGIN_DEFAULT:
            raise CliError(f"Service {name_of(service)} has failed: {progress.reason.rstrip('.')}.")


def _code_to_return(ending: Ending, first: Task | None, exits: Sequence[Task]) -> int:
    if not ending.code_from:
        return shown_exit_code(first.status) if first else 0
    own = (task.status for task in exits if task.service_annotations.name == ending.code_from)
    return next(map(shown_exit_code, own), STOPPED_CODE)
