"""The steps of one machine in `cluster reboot`. Each asks the managers for the node's next stage, and waits for it."""

import contextlib
import shlex
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from swarm_api.client.client import Client
from swarm_api.client.errors import PreconditionError
from swarm_api.client.readiness import what_is_missing
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Node, NodeReboot
from swarm_api.reboots_pb2 import AdvanceRebootRequest
from swarm_api.text.enums import label
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NodeAvailability

from swarm_cli.errors import MachineError, NotReadyError
from swarm_cli.remote.machine import Machine, explain
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.plan import Say, Step

BOOT_ID_FILE = "/proc/sys/kernel/random/boot_id"
# Debian's kernels leave the mark to optional packages, such as unattended-upgrades.
_HAS_NEW_KERNEL = "find /boot -maxdepth 1 -name 'vmlinu[xz]*' -newerct @$(sed -n 's/^btime.//p' /proc/stat) | grep -q ."
_IS_REQUIRED = f"test -e /run/reboot-required || {_HAS_NEW_KERNEL}"
_REBOOT = "systemctl reboot"
_POLL_INTERVAL_S = 1.0
_SHORT_SCRIPT_S = 30.0


@dataclass(slots=True)
class RebootSettings:
    """What all turns of a run share."""

    timeout_s: float
    balancer_wait_s: float
    command: str | None = None
    if_required: bool = False
    ignore_budget: bool = False
    force: bool = False
    run_id: str = field(default_factory=new_id)
    unlock_key: str = field(default="", repr=False)
    stopped: threading.Event = field(default_factory=threading.Event)  #: Ctrl-C does not reach the thread of a step

    def pause(self, seconds: float) -> None:
        """Sleep. Raises KeyboardInterrupt as soon as the run is stopped."""
        if self.stopped.wait(min(seconds, threading.TIMEOUT_MAX)):
            raise KeyboardInterrupt


def requires_reboot(machine: Machine) -> bool:
    """Say whether a package has asked for a reboot, or a kernel was installed since the boot."""
    return machine.connection.run(_IS_REQUIRED).code == 0


def until_it_works(attempt: Callable[[], object], settings: RebootSettings) -> None:
    """Repeat what raises MachineError. Raises NotReadyError when the time is up."""
    timeout_s = settings.timeout_s
    deadline = time.monotonic() + timeout_s
    while True:
        try:
            attempt()
        except MachineError as error:
            if timeout_s and time.monotonic() > deadline:
                raise NotReadyError(f"Still waiting after {timeout_s:g} s: {error}") from error
            settings.pause(_POLL_INTERVAL_S)
        else:
            return


class Turn:
    """One machine's way through a reboot, from the stage that its node has reached."""

    def __init__(
        self, machine: Machine, node: Node, judge: RemoteManager, own: RemoteManager | None, settings: RebootSettings
    ) -> None:
        """`judge` is on another machine if there is one; `own` is this machine's manager."""
        self.machine = machine
        self.node = node
        self.judge = judge
        self.moved_service_ids: list[str] = []
        self.is_rebooted = bool(node.reboot.boot_id)
        self.is_done = False
        self._own = own
        self._settings = settings
        self._is_routing = False

    def steps(self, *, is_last: bool) -> list[Step]:
        """Return the steps that are left."""
        stage = self.node.reboot.stage
        earlier = self.node.reboot.availability if stage > NodeReboot.STAGE_DUE else self.node.spec.availability
        steps = []
        if stage <= NodeReboot.STAGE_MOVING:
            steps.append(Step("begin its turn", self._begin, is_change=False))
        if stage <= NodeReboot.STAGE_WITHDRAWN:
            away = "drain" if earlier == NODE_AVAILABILITY_DRAIN else "maintenance"
            steps.append(Step("go out of service", self._withdraw, self._shown_availability(away)))
            if self._settings.command:
                steps.append(Step("run the command", self._run_command, self.machine.connection.shown(self._script())))
        if stage <= NodeReboot.STAGE_BOOTING:
            title = "reboot if required" if self._settings.if_required else "reboot"
            steps.append(Step(title, self._reboot, self._shown_reboot()))
        restore = self._shown_availability(label(NodeAvailability, earlier))
        steps.append(Step("return to service", lambda say: self._restore(say, is_last=is_last), restore))
        return steps

    def _begin(self, say: Say) -> None:
        self._advance(NodeReboot.STAGE_MOVING, say)

    def _withdraw(self, say: Say) -> None:
        self._advance(NodeReboot.STAGE_WITHDRAWN, say)
        self._wait_for_balancers(say)

    def _run_command(self, say: Say) -> None:
        self._advance(NodeReboot.STAGE_WITHDRAWN, say)  # another run may have taken over during the wait
        self.machine.change(self._script())
        self._wait_for_manager(say)  # the command may have restarted it

    def _script(self) -> str:
        """Its own exit code could be the one by which ssh reports a broken connection."""
        return f"DEBIAN_FRONTEND=noninteractive sh -ec {shlex.quote(self._settings.command or '')} || exit 1"

    def _reboot(self, say: Say) -> None:
        if self._settings.if_required and not self.is_rebooted and not requires_reboot(self.machine):
            say("It requires no reboot.")
            return
        if self.node.reboot.boot_id not in ("", self.machine.facts.boot_id):
            return  # an earlier run has rebooted it
        self._advance(NodeReboot.STAGE_BOOTING, say)
        boot_id = self._stored().boot_id
        self._ask_for_reboot(boot_id)
        say("Waiting for it to boot.")
        until_it_works(lambda: self._check_booted(boot_id), self._settings)
        self.is_rebooted = True

    def _ask_for_reboot(self, boot_id: str) -> None:
        """The script checks the boot id itself, so that two runs cannot reboot a machine twice."""
        script = (
            f'[ "$(cat {BOOT_ID_FILE})" != {shlex.quote(boot_id)} ] || {_REBOOT} || '
            '[ "$(systemctl is-system-running)" = stopping ]'
        )
        try:
            done = self.machine.connection.run(script, timeout_s=_SHORT_SCRIPT_S)
        except MachineError:
            return  # the shutdown may end the connection before it answers
        if done.code == 1:  # a higher code is that of the signal with which the shutdown ends the script
            raise explain(done.out + done.err)

    def _check_booted(self, boot_id: str) -> None:
        found = self.machine.connection.run(f"cat {BOOT_ID_FILE}", timeout_s=_SHORT_SCRIPT_S)
        if found.out.strip() in ("", boot_id):
            raise MachineError("It has not shut down.")

    def _restore(self, say: Say, *, is_last: bool) -> None:
        self._wait_for_manager(say)
        self.judge.wait(lambda client: what_is_missing(client.connection, self.node.id), self._settings.timeout_s, say)
        self._advance(NodeReboot.STAGE_RESTORED, say)
        if not is_last:  # they must use this node again before they lose the next
            self._wait_for_balancers(say)
        self.moved_service_ids = list(self._stored().moved_service_ids)
        self._advance(NodeReboot.STAGE_NONE, say)
        self.is_done = True

    def _wait_for_manager(self, say: Say) -> None:
        """Unlock the machine's manager, and wait until it has applied what the leader has committed."""
        committed = 0  # read once: in a busy cluster, a follower is always a little behind

        def missing(client: Client) -> str:
            nonlocal committed
            if self._settings.unlock_key:
                with contextlib.suppress(PreconditionError):  # it is not locked
                    client.unlock(self._settings.unlock_key)
            try:
                committed = committed or client.nodes.list().version
                return "Its manager is catching up." if client.info(stale=True).applied_index < committed else ""
            except PreconditionError:  # for a moment after it took the key
                return "Its manager is locked."

        if self._own is not None:
            self._own.wait(missing, self._settings.timeout_s, say)

    def _wait_for_balancers(self, say: Say) -> None:
        if self._is_routing and self._settings.balancer_wait_s:
            say(f"Load balancers get {self._settings.balancer_wait_s:g} s to notice.")
            self._settings.pause(self._settings.balancer_wait_s)

    def _advance(self, stage: NodeReboot.Stage.ValueType, say: Say) -> None:
        settings = self._settings
        request = AdvanceRebootRequest(
            id=self.node.id, run_id=settings.run_id, stage=stage, ignore_budget=settings.ignore_budget
        )

        def missing(client: Client) -> str:
            settings.pause(0)  # a run that is stopped begins no further stage
            answer = client.reboots.advance(request)
            self._is_routing = answer.is_routing
            return answer.waiting_for

        try:
            self.judge.wait(missing, settings.timeout_s, say)
        except NotReadyError as error:
            if not settings.force:
                raise NotReadyError(f"{error} With --force, it goes on after that time.") from error
            say("The time is up; going on by force.")
            request.force = True
            self.judge.wait(missing, settings.timeout_s, say)

    def _stored(self) -> NodeReboot:
        return self.judge.ask(lambda client: client.nodes.get(self.node.id)).reboot

    def _shown_availability(self, availability: str) -> str:
        forced = ["--ignore-budget"] if self._settings.ignore_budget else []
        return self.judge.shown("node", "update", f"--availability={availability}", *forced, self.node.id)

    def _shown_reboot(self) -> str:
        shown = self.machine.connection.shown
        has_booted = shown(shlex.join(["grep", "-qvF", "-e", self.machine.facts.boot_id, BOOT_ID_FILE]))
        listing = self.judge.shown("node", "ls", f"--filter=id={self.node.id}")
        script = (
            f"{shown(_REBOOT)} || [ $? = 255 ]\n"
            f"until {has_booted} && {listing} | grep Ready | grep -v Unreachable; do sleep 1; done"
        )
        return f"if {shown(_IS_REQUIRED)}; then\n{script}\nfi" if self._settings.if_required else script
