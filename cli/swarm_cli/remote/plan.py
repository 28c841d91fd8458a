"""What is to be done on machines: announced, then run, or only printed.

Each command surveys its machines without changing them, and derives a plan from what is missing.  No progress is
recorded: after a failure, the next survey finds what is left to do.
"""

import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from swarm_cli.errors import MachineError, MachinesError
from swarm_cli.remote.machine import Machine, on_each
from swarm_cli.render.machine_progress import MachineProgress
from swarm_cli.render.output import echo, one_line
from swarm_cli.render.text import Column, Table, plain_lines, rich_table

#: Tells the user what a step is waiting for.
Say = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Step:
    """One thing to do for a machine."""

    title: str  #: in the imperative: "join as a worker"
    run: Callable[[Say], object]  #: raises MachineError
    command: str = ""  #: that does the same in a shell, without any secret in it
    is_change: bool = True  #: else it only waits


def script_step(machine: Machine, title: str, script: str) -> Step:
    """The step that runs a script on the machine."""
    return Step(title, lambda _: machine.change(script), machine.connection.shown(script))


@dataclass(slots=True)
class Plan:
    """Stages, one after the other; the machines of a stage take their steps in parallel."""

    stages: list[Mapping[Machine, Sequence[Step]]] = field(default_factory=list)

    def steps(self) -> dict[Machine, list[Step]]:
        """All steps of each machine."""
        found: dict[Machine, list[Step]] = {}
        for stage in self.stages:
            for machine, steps in stage.items():
                found.setdefault(machine, []).extend(steps)
        return found

    def print(self) -> None:
        """Print the plan as a shell script."""
        echo("set -e")
        for stage in self.stages:
            for machine, steps in stage.items():
                for step in steps:
                    if step.command:
                        echo(f"\n# {machine.name}: {one_line(step.title)}\n{step.command}")

    def run(self) -> None:
        """Say what will be done, and do it; MachinesError after a stage in which a step failed."""
        self._announce()
        try:
            with MachineProgress({machine.name: len(steps) for machine, steps in self.steps().items()}) as progress:
                for stage in self.stages:
                    errors = _run_stage(stage, progress)
                    MachinesError.check(errors, "Not all is done: run the same command again to continue.")
        except KeyboardInterrupt:
            echo("Interrupted. Steps that have begun may still finish; run the same command to continue.", err=True)
            raise

    def _announce(self) -> None:
        table = Table([Column("MACHINE"), Column("SYSTEM"), Column("PLAN", may_wrap=True)])
        for machine, steps in self.steps().items():
            changes = ", ".join(step.title for step in steps if step.is_change)
            table.add(machine.name, machine.facts.system, changes or "nothing to change")
        if sys.stderr.isatty():
            from rich.console import Console

            console = Console(stderr=True, highlight=False)
            console.print(rich_table(table, console.width))
        else:
            echo("\n".join(plain_lines(table)), err=True)
        echo(err=True)


def _run_stage(stage: Mapping[Machine, Sequence[Step]], progress: MachineProgress) -> dict[str, MachineError]:
    def take_steps(machine: Machine) -> None:
        for step in stage[machine]:
            try:
                with progress.step(machine.name, step.title) as say:
                    step.run(say)
            except MachineError as error:
                raise type(error)(f"Cannot {step.title}. {error}") from error

    return on_each(stage, take_steps)
