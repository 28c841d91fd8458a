"""The state of one run: the global options, the output format, and a client that is created on first use."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import click

from swarm_cli.forms import SHORT, Form
from swarm_cli.render.output import echo

if TYPE_CHECKING:
    from google.protobuf.message import Message
    from swarm_api.client.client import Client

    from swarm_cli.project_choice import ProjectChoice
    from swarm_cli.render.text import Table

_STARTED_S = time.monotonic()
_ANSWER_WITHIN_S = 4.6  # "no manager answers" must appear within five seconds
_MIN_BUDGET_S = 2.0
_MAX_BUDGET_S = 30.0


@dataclass(slots=True)
class Session:
    """A run of swarm-cli."""

    managers: tuple[str, ...] = ()
    context: str | None = None
    state_dir: str | None = None
    run_dir: str | None = None
    format: str = "table"  #: `table`, `json`, `yaml`, or a template
    form: Form = SHORT
    project: "ProjectChoice | None" = None  #: what the options before the command have chosen
    stack: str | None = None  #: of the chosen compose project, once it is known
    stale: bool = False
    quiet: bool = False  #: of a list, print only what names the objects
    wide: bool = False  #: print all columns of a table
    _start_took_s: float = field(default_factory=lambda: time.monotonic() - _STARTED_S, repr=False)
    _client: "Client | None" = field(default=None, repr=False)

    @property
    def client(self) -> "Client":
        """The client for the cluster of the options, the environment or this node."""
        if self._client is None:
            from swarm_api.client.channel import CALL_BUDGET_S

            # On a busy machine, starting Python takes a second.
            left_s = max(_ANSWER_WITHIN_S - (time.monotonic() - _STARTED_S), _MIN_BUDGET_S)
            self._client = self.connect()
            # A machine that needed longer than that to start is overloaded, and will be as slow to connect.
            overloaded_s = min(self._start_took_s, _MAX_BUDGET_S)
            self._client.connection.first_budget_s = max(min(left_s, CALL_BUDGET_S), overloaded_s)
            if self.stale:
                self._print_staleness(self._client)
        return self._client

    @property
    def has_written(self) -> bool:
        """Whether the command has changed anything in the cluster."""
        return self._client is not None and self._client.connection.has_written

    def connect(self) -> "Client":
        """Another client for the same cluster, as each thread needs its own."""
        from swarm_api.client.client import Client

        client = Client.connect(
            self.managers,
            context=self.context,
            state_dir=self.state_dir,
            run_dir=self.run_dir,
            stale=self.stale,
        )
        client.connection.overtime_s = _MAX_BUDGET_S
        return client

    @staticmethod
    def _print_staleness(client: "Client") -> None:
        """Say on stderr which state a stale read shows, so that it is not mistaken for the current one."""
        from swarm_api.ids import short_id

        info = client.info(stale=True)
        leader = f"the leader it knows is {short_id(info.leader_id)}" if info.leader_id else "it knows no leader"
        echo(
            f"Stale: as manager {short_id(info.node_id)} has it, up to entry {info.applied_index}; {leader}. "
            "Later changes may be missing.",
            err=True,
        )

    def show(self, document: "Message | list[Any] | dict[str, Any]", table: "Callable[[], Table]") -> None:
        """Print the result of a read: the document as JSON or YAML, or a table or its rows as the options say."""
        from swarm_cli.render.text import print_table

        if self.format == "table" and not self.quiet:  # the usual case needs none of the imports below
            print_table(table(), wide=self.wide)
            return
        from swarm_cli.render.document import print_document
        from swarm_cli.render.rows import print_names, print_rows
        from swarm_cli.render.template import is_template

        if self.quiet:
            print_names(table())
        elif is_template(self.format) and (rows := table()).has_header:
            print_rows(rows, self.format)
        else:
            print_document(document, self.format)

    def read_stale(self) -> None:
        """From now on, read one manager's local copy, which works without a quorum."""
        self.close()
        self._client, self.stale = None, True

    def close(self) -> None:
        """Close the client's connection, and say so if what it has shown is simulated."""
        if self._client is not None:
            self._client.close()
            if self._client.connection.is_simulated:
                from swarm_api.text._simulation import SIMULATED_NOTICE

                echo(SIMULATED_NOTICE, err=True)


def note_start() -> None:
    """Count the command's time from now."""
    global _STARTED_S  # a process runs one command
    _STARTED_S = time.monotonic()


def current() -> Session:
    """The session of the command that runs."""
    session = click.get_current_context().find_object(Session)
    assert session is not None
    return session
