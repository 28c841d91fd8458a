"""The entry point of `swarm-cli`: global options, the table of commands, error messages and exit codes.

It imports little, so that `swarm-cli --help` is fast.
"""

import errno
import gc
import io
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NoReturn, TextIO, cast

from swarm_api.streams.heap import reuse_large_buffers
from swarm_api.text.similar_names import did_you_mean

from swarm_cli.render.output import echo

# gRPC's C core would log failed connections to stderr; the client reports them in one sentence.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

import click

from swarm_cli.errors import EXIT_FAILED, EXIT_INTERRUPTED, EXIT_USAGE, exit_code, is_expected
from swarm_cli.flags.output_format import OUTPUT_FORMAT
from swarm_cli.lazy import Entry, LazyGroup
from swarm_cli.session import Session, note_start

_COMMANDS = "swarm_cli.commands"
_OBJECTS_OF_IMPORTS = 100_000  # none of them is garbage, so a short command need not look for any
#: What other tools call our commands.
_SYNONYMS = {
    "list": "ls", "delete": "rm", "remove": "rm", "show": "inspect", "describe": "inspect", "get": "inspect",
    "tasks": "ps", "new": "create", "add": "create", "edit": "update", "undo": "rollback", "rm": "remove",
}  # fmt: skip
#: What docker and docker compose have without a noun or with another, and kubectl and nomad have elsewhere.
ELSEWHERE = {
    "create": "service create", "deploy": "stack deploy", "drain": "node drain",
    "inspect": "service inspect", "history": "stack history", "plan": "stack plan",
    "promote": "node promote", "rm": "service rm", "update": "service update",
    "rmi": "image rm", "load": "image push", "logout": "registry logout", "image build": "build",
    "image load": "image push", "image pull": "pull", "system events": "events", "system info": "info",
    "system prune": "image prune", "task ls": "service ps", "task ps": "service ps",
}  # fmt: skip
#: Commands that take the options of a project only before their name.
_INTO_CONTAINERS = ("exec", "attach", "run", "cp", "port-forward")
_PROJECT = "Compose project in this folder"
_OTHER_NAMES = "Other names"
ENTRIES = {
    "status": Entry(f"{_COMMANDS}.status:status", "Show whether all is well, and what to do if not.", "Cluster"),
    "init": Entry(f"{_COMMANDS}.cluster:init", "Initialize a cluster on this machine.", "Cluster"),
    "join": Entry(f"{_COMMANDS}.cluster:join", "Join a cluster as a worker or manager.", "Cluster"),
    "leave": Entry(f"{_COMMANDS}.cluster:leave", "Leave the cluster.", "Cluster"),
    "rejoin": Entry(f"{_COMMANDS}.rejoin:rejoin", "Reconnect this node to its cluster.", "Cluster"),
    "import": Entry(f"{_COMMANDS}.import_:import_", "Import from Docker Swarm or a compose host.", "Cluster"),
    "recover": Entry(
        f"{_COMMANDS}.recover:recover", "Recover from a loss of quorum, using this manager's state.", "Cluster"
    ),
    "join-token": Entry(f"{_COMMANDS}.join_token:join_token", "Manage join tokens.", "Cluster"),
    "ca": Entry(f"{_COMMANDS}.ca:ca", "Manage the cluster's certificate authority.", "Cluster"),
    "unlock": Entry(f"{_COMMANDS}.unlocking:unlock", "Unlock this machine's manager.", "Cluster"),
    "unlock-key": Entry(f"{_COMMANDS}.unlocking:unlock_key", "Print or rotate the unlock key.", "Cluster"),
    "info": Entry(f"{_COMMANDS}.info:info", "Show information about the cluster.", "Cluster"),
    "web": Entry(f"{_COMMANDS}.web:web", "Open the cluster's web page in a browser.", "Cluster"),
    "cluster": Entry(f"{_COMMANDS}.settings:cluster", "Set up a cluster over ssh; manage its settings.", "Cluster"),
    "node": Entry(f"{_COMMANDS}.node:node", "Manage nodes.", "Cluster"),
    "rebalance": Entry(f"{_COMMANDS}.node:rebalance", "Rebalance tasks across the nodes.", "Cluster"),
    "events": Entry(f"{_COMMANDS}.events:events", "Stream events from the cluster.", "Cluster"),
    "alert": Entry(f"{_COMMANDS}.alert:alert", "Show alerts, and choose where they go.", "Cluster"),
    "audit": Entry(f"{_COMMANDS}.audit:audit", "Show and verify the audit log.", "Cluster"),
    "doctor": Entry(f"{_COMMANDS}.doctor:doctor", "Check machines and their connectivity.", "Cluster"),
    "debug": Entry(f"{_COMMANDS}.debug:debug", "Collect information for troubleshooting.", "Cluster"),
    "compose": Entry(f"{_COMMANDS}.compose:compose", "Run a command as docker compose would.", _PROJECT),
    "up": Entry(f"{_COMMANDS}.up:up", "Deploy the compose file in this folder.", _PROJECT),
    "ps": Entry(f"{_COMMANDS}.project:ps", "List the project's tasks.", _PROJECT),
    "scale": Entry(f"{_COMMANDS}.project_running:scale", "Scale the project's services.", _PROJECT),
    "stop": Entry(f"{_COMMANDS}.project_running:stop", "Stop the project's tasks.", _PROJECT),
    "start": Entry(f"{_COMMANDS}.project_running:start", "Start the project's stopped tasks.", _PROJECT),
    "restart": Entry(f"{_COMMANDS}.project_running:restart", "Replace the project's tasks.", _PROJECT),
    "rollback": Entry(f"{_COMMANDS}.stack:project_rollback", "Take the project back to what last worked.", _PROJECT),
    "kill": Entry(f"{_COMMANDS}.project_running:kill", "Kill the project's tasks, or signal them.", _PROJECT),
    "pause": Entry(f"{_COMMANDS}.project_running:pause", "Pause the project's tasks.", _PROJECT),
    "unpause": Entry(f"{_COMMANDS}.project_running:unpause", "Unpause the project's tasks.", _PROJECT),
    "port": Entry(f"{_COMMANDS}.project_running:port", "Print the public port of a service.", _PROJECT),
    "build": Entry(f"{_COMMANDS}.project_images:build", "Build the project's images.", _PROJECT),
    "pull": Entry(f"{_COMMANDS}.project_images:pull", "Pull the project's images.", _PROJECT),
    "push": Entry(f"{_COMMANDS}.project_images:push", "Push the project's images to their registries.", _PROJECT),
    "images": Entry(f"{_COMMANDS}.project_images:images", "List the images of the project's services.", _PROJECT),
    "ls": Entry(f"{_COMMANDS}.project:ls", "List the projects in the cluster.", _PROJECT),
    "down": Entry(f"{_COMMANDS}.down:down", "Remove the project from the cluster.", _PROJECT),
    "logs": Entry(f"{_COMMANDS}.logs:logs", "Print the logs of services, tasks, or the project.", "Containers"),
    "exec": Entry(f"{_COMMANDS}.exec:exec_", "Run a command in a task's container.", "Containers"),
    "attach": Entry(f"{_COMMANDS}.exec:attach", "Attach to a task's main process.", "Containers"),
    "run": Entry(f"{_COMMANDS}.run:run", "Run a command in a new task of a service.", "Containers"),
    "cp": Entry(f"{_COMMANDS}.cp:cp", "Copy files into or out of a task's container.", "Containers"),
    "port-forward": Entry(f"{_COMMANDS}.port_forward:port_forward", "Forward local ports to a task.", "Containers"),
    "top": Entry(f"{_COMMANDS}.top:top", "Watch the cluster, or list the processes of a task.", "Containers"),
    "stats": Entry(f"{_COMMANDS}.stats:stats", "Show the resource usage of containers.", "Containers"),
    "service": Entry(f"{_COMMANDS}.service:service", "Manage services.", "Objects"),
    "task": Entry(f"{_COMMANDS}.task:task", "Manage tasks.", "Objects"),
    "stack": Entry(f"{_COMMANDS}.stack:stack", "Manage stacks.", "Objects"),
    "network": Entry(f"{_COMMANDS}.network:network", "Manage networks.", "Objects"),
    "backups": Entry(f"{_COMMANDS}.backups:backups", "Manage the backups of volumes and data folders.", "Objects"),
    "route": Entry(f"{_COMMANDS}.route:route", "Manage HTTP routes.", "Objects"),
    "image": Entry(f"{_COMMANDS}.image:image", "Manage images.", "Objects"),
    "system": Entry(f"{_COMMANDS}.system:system", "Show disk usage.", "Objects"),
    "volume": Entry(f"{_COMMANDS}.volume:volume", "Manage volumes.", "Objects"),
    "secret": Entry(f"{_COMMANDS}.data_objects:secret", "Manage secrets.", "Objects"),
    "config": Entry(f"{_COMMANDS}.config:config", "Manage configs, or print the compose file.", "Objects"),
    "registry": Entry(f"{_COMMANDS}.registry:registry", "Manage registry logins.", "Objects"),
    "user": Entry(f"{_COMMANDS}.users:user", "Manage users.", "Access"),
    "group": Entry(f"{_COMMANDS}.users:group", "Manage groups of users.", "Access"),
    "role": Entry(f"{_COMMANDS}.users:role", "Manage roles.", "Access"),
    "token": Entry(f"{_COMMANDS}.user_tokens:token", "Manage user tokens.", "Access"),
    "sso": Entry(f"{_COMMANDS}.sso:sso", "Manage single sign-on.", "Access"),
    "auth": Entry(f"{_COMMANDS}.auth:auth", "Inspect your identity and permissions.", "Access"),
    "login": Entry(f"{_COMMANDS}.login:login", "Log in to a cluster with a password.", "Client"),
    "context": Entry(f"{_COMMANDS}.context:context", "Manage contexts.", "Client"),
    "completion": Entry(f"{_COMMANDS}.completion:completion", "Generate a shell completion script.", "Client"),
    "version": Entry(f"{_COMMANDS}.version:version", "Show the client and manager versions.", "Client"),
    "help": Entry(f"{_COMMANDS}.help:help_", "List all commands and options, or explain one command.", "Client"),
    "backup": Entry(f"{_COMMANDS}.backup:backup", "The same as 'cluster backup'.", _OTHER_NAMES),
    "restore": Entry(f"{_COMMANDS}.backup:restore", "The same as 'cluster restore'.", _OTHER_NAMES),
    "backup-target": Entry(f"{_COMMANDS}.backup_target:backup_target", "The same as 'backups target'.", _OTHER_NAMES),
}
#: With the line of usage and the next prompt, this fills a terminal of 80 by 24.
_EVERYDAY_HELP = """\
Set up a cluster:
  init        Start one on this machine.
  cluster up  Start one on other machines, over ssh.

Run the compose project in this folder:
  up          Deploy it, or update it.
  ps          List its tasks.
  logs        Print the logs of its services.
  exec        Run a command in a service's container.
  scale       Change the number of a service's tasks.
  rollback    Take it back to what last worked.
  down        Remove it.
  compose     Any command of docker compose, with its meaning; for scripts.

Look after the cluster:
  status      Show whether all is well, and what to do if not.
  web         Open the web page.
  backups     Back up and restore volumes and data folders.
  node        List, drain and remove machines.

'swarm-cli help' lists all commands and options; 'help COMMAND' explains one."""


def _print_version(ctx: click.Context, param: click.Parameter, value: bool) -> None:
    del param
    if value and not ctx.resilient_parsing:
        from swarm_api.releases import VERSION

        echo(f"swarm-cli {VERSION}")
        ctx.exit()


@click.group(
    cls=LazyGroup,
    entries=ENTRIES,
    short_help_page=_EVERYDAY_HELP,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    epilog="Exit codes: 0 success, 1 request failed, 2 usage error, or a plan with changes, 3 no manager reachable or "
    "no quorum, 4 not converged in time, or incomplete, 5 and 6 'status' found problems. Set SWARM_DEBUG=1 to print "
    "the traceback of an unexpected error.",
)
@click.option(
    "--manager",
    "-H",
    "managers",
    multiple=True,
    metavar="HOST:PORT[,...]",
    help="Managers to connect to. Default: $SWARM_MANAGERS, the context's managers, or this node's.",
)
@click.option("--context", "-c", metavar="NAME", help="Context to use. Default: $SWARM_CONTEXT, or the current one.")
@click.option(
    "--format",
    "output_format",
    type=OUTPUT_FORMAT,
    metavar="FORMAT",
    default="table",
    show_default=True,
    help="Output format: table, json, yaml, jsonpath=PATH, or a template such as '{{.Name}}'. Commands that print "
    "data also accept it.",
)
@click.option(
    "--state-dir",
    metavar="DIR",
    help="Data directory of the node. Default: $RAFTSWARM_STATE_DIR, or /var/lib/raftswarm.",
)
@click.option(
    "--run-dir", metavar="DIR", help="Socket directory of the node. Default: $RAFTSWARM_RUN_DIR, or /run/raftswarm."
)
@click.option("--file", "-f", "files", multiple=True, metavar="FILE", help="Compose file (project commands only).")
@click.option("--project-name", "-p", metavar="NAME", help="Project name (project commands only).")
@click.option("--profile", "profiles", multiple=True, help="Profile to enable (project commands only).")
@click.option(
    "--env-file", "env_files", multiple=True, metavar="FILE", help="Environment file (project commands only)."
)
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_version,
    help="Show the version of swarm-cli and exit.",
)
@click.pass_context
def cli(
    ctx: click.Context,
    /,
    managers: tuple[str, ...],
    context: str | None,
    output_format: str,
    state_dir: str | None,
    run_dir: str | None,
    **project: Any,
) -> None:
    """Manage a Raftswarm cluster.

    Create a cluster on this machine with 'swarm-cli init', or on others with 'swarm-cli cluster up USER@HOST...'.
    Then deploy a compose file with 'swarm-cli up' in its folder, or with 'swarm-cli stack deploy -c FILE NAME'.
    """
    ctx.obj = Session(managers, context, state_dir, run_dir, output_format)
    ctx.call_on_close(ctx.obj.close)
    ctx.call_on_close(lambda: _publish_local_ports(ctx.obj))
    ctx.with_resource(_preferring_project(ctx.obj))
    ctx.with_resource(_telling_own_problem(ctx.obj))
    if given := {name: value for name, value in project.items() if value}:  # compose has them before the command
        name = str(ctx.invoked_subcommand)
        if name in _INTO_CONTAINERS:
            from swarm_cli.project_choice import ProjectChoice

            ctx.obj.project = ProjectChoice(name=project.pop("project_name"), **project)
            return
        command = cast("click.Group", ctx.command).get_command(ctx, name)
        if command is None or not project.keys() <= {param.name for param in command.params}:
            raise click.UsageError(f"The options of a compose project have no effect on '{name}'")
        ctx.default_map = {name: given}


def _publish_local_ports(session: Session) -> None:
    """After any change to a local cluster, have its ports answer on this computer."""
    if session.has_written:
        from swarm_cli.local_cluster import local_ports

        local_ports(session.client)


@contextmanager
def _preferring_project(session: Session) -> Iterator[None]:
    """Reword an error about a missing object while the session can still ask for the project's own."""
    try:
        yield
    except Exception as error:
        if is_expected(error) and "did you mean" in str(error):
            from swarm_api.client.errors import RequestError

            from swarm_cli.actions.project_hints import with_project_hint

            if isinstance(error, RequestError):
                error.args = (with_project_hint(session, str(error)),)
        raise


@contextmanager
def _telling_own_problem(session: Session) -> Iterator[None]:
    """When no manager answers or admits the caller, also print why this node's own manager does not run."""
    try:
        yield
    except Exception as error:
        from swarm_api.client.errors import DeniedError, NoManagerError

        if isinstance(error, NoManagerError | DeniedError):
            from swarm_cli.local.own_manager import tell_own_problem

            tell_own_problem(session)
        raise


def main() -> NoReturn:
    """Run swarm-cli and exit."""
    note_start()
    gc.set_threshold(_OBJECTS_OF_IMPORTS)
    reuse_large_buffers()
    sys.stdin = sys.stdin or os.fdopen(os.open(os.devnull, os.O_RDONLY))  # closed input (`<&-`) is empty
    sys.stdout, sys.stderr = _buffered(sys.stdout), _buffered(sys.stderr)
    code = run(sys.argv[1:])
    # A closed pipe (`| head`) is not an error.
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    except OSError as error:
        if not (code or isinstance(error, BrokenPipeError)):
            code = _unexpected(error)
    os._exit(code)  # taking Python and gRPC apart would take a fifth of a short command's time


def _buffered(stream: TextIO) -> TextIO:
    """The stream with a buffer, which PYTHONUNBUFFERED takes away.

    Without one, a write to a pipe that a signal interrupts (Ctrl-Z, a resized window) drops the rest of its bytes.
    """
    if not isinstance(raw := getattr(stream, "buffer", None), io.FileIO):
        return stream
    return io.TextIOWrapper(io.BufferedWriter(raw), stream.encoding, stream.errors, line_buffering=True)


def run(arguments: list[str]) -> int:
    """Run one command line and return its exit code; an error is one sentence on stderr."""
    try:
        result = cli.main(arguments, prog_name="swarm-cli", standalone_mode=False)
    except click.exceptions.Exit as stop:
        return stop.exit_code
    except (click.Abort, KeyboardInterrupt):
        return EXIT_INTERRUPTED
    except click.exceptions.NoArgsIsHelpError as error:  # a group without a command
        echo(error.format_message(), err=True)
        return EXIT_USAGE
    except click.UsageError as error:
        path = error.ctx.command_path if error.ctx is not None else "swarm-cli"
        return _fail(f"{_problem(error)} See '{path} --help'.", EXIT_USAGE)
    except click.ClickException as error:
        return _fail(error.format_message(), EXIT_USAGE)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return EXIT_FAILED
    except SystemExit as stop:
        return stop.code if isinstance(stop.code, int) else EXIT_FAILED
    except Exception as error:  # noqa: BLE001 - users never see a traceback
        return _unexpected(error)
    return result if isinstance(result, int) else 0


def _problem(error: click.UsageError) -> str:
    """What is wrong with the command line, with a suggestion where a name is similar to a known one."""
    text = error.format_message()
    if isinstance(error, click.exceptions.NoSuchCommand):
        assert error.ctx is not None
        known = cast("click.Group", error.ctx.command).list_commands(error.ctx)
        other = _SYNONYMS.get(error.command_name, "")
        if other not in known:
            group = error.ctx.command_path.split()[1:]
            other = ELSEWHERE.get(" ".join([*group, error.command_name]), "")
            other = f"swarm-cli {other}" if other and group else other
        hint = f"; did you mean {other!r}?" if other else did_you_mean(error.command_name, known)
        text = f"There is no command '{error.ctx.command_path} {error.command_name}'{hint}"
    elif isinstance(error, click.exceptions.NoSuchOption):
        text = f"There is no option {error.option_name}{did_you_mean(error.option_name, error.possibilities or ())}"
    return text if text.endswith("?") else f"{text.rstrip('.')}."


def _unexpected(error: Exception) -> int:
    if os.environ.get("SWARM_DEBUG"):
        import traceback

        traceback.print_exc()
    if is_expected(error):
        from swarm_api.syntax.field_names import in_flags

        for problem in getattr(error, "problems", (in_flags(str(error)),)):
            _fail(problem, EXIT_FAILED)
        return exit_code(error)
    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
        return _fail(f"{error.filename or 'A file'} cannot be written: {error.strerror}.", EXIT_FAILED)
    text = " ".join(str(error).split())
    if sys.platform == "win32":  # its Python lacks modules, signals and sockets that most commands use
        return _fail(f"This command does not work on Windows ({text}); install and run swarm-cli in WSL.", EXIT_FAILED)
    if isinstance(error, OSError):
        from swarm_api.text._os_errors import os_reason

        text = f"'{_failed_command(error)}' failed ({os_reason(error)})"
    return _fail(
        f"Unexpected {type(error).__name__}: {text or 'no details'}. This is a bug; SWARM_DEBUG=1 shows where.",
        EXIT_FAILED,
    )


def _failed_command(error: Exception) -> str:
    """Return the command in which the error arose. Only its traceback still has click's contexts."""
    from traceback import walk_tb

    contexts = (frame.f_locals.get("ctx") for frame, _ in walk_tb(error.__traceback__))
    paths = [context.command_path for context in contexts if isinstance(context, click.Context)]
    return max(paths, key=len, default="swarm-cli")


def _fail(sentence: str, code: int) -> int:
    echo(f"Error: {' '.join(sentence.split())}", err=True)
    return code
