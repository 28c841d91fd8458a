"""The flags that `service create` and `service update` share; service_spec.py applies them to a spec."""

from collections.abc import Callable
from typing import Any, TypeVar

import click
from swarm_api.defaults import LISTEN_TIMEOUT_S, MAX_REPLICAS, RESTART_DELAY_S, STOP_GRACE_PERIOD_S, UPDATE_MONITOR_S
from swarm_api.spec.affinities import affinity_from_text
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.syntax.mounts import parse_mount
from swarm_api.syntax.placement import parse_generic, parse_platform, parse_preference
from swarm_api.syntax.ports import parse_publish
from swarm_api.syntax.quantities import parse_share, parse_wait
from swarm_api.syntax.references import parse_config, parse_network, parse_secret
from swarm_api.types_pb2 import (
    EndpointSpec,
    RestartPolicy,
    Share,
    UpdateConfig,
)

from swarm_cli.flags.autoscale import autoscale_options
from swarm_cli.flags.container import single_options
from swarm_cli.flags.param_type import CPUS, DURATION, PAIR, SIZE, Number, ParamType, Words, enum_choice
from swarm_cli.flags.schedule import schedule_options

_Command = TypeVar("_Command", bound=Callable[..., Any])

STRATEGIES = ("spread", "binpack", "random")

SHARE = ParamType("share", parse_share)
_CANARY = ParamType("share", lambda text: Share() if text == "none" else parse_share(text))
PUBLISH = ParamType("port", parse_publish)
MOUNT = ParamType("mount", parse_mount)
SECRET = ParamType("secret", parse_secret)
CONFIG = ParamType("config", parse_config)
NETWORK = ParamType("network", parse_network)
AFFINITY = ParamType("affinity", affinity_from_text)
GENERIC = ParamType("generic resource", parse_generic)
PREFERENCE = ParamType("preference", parse_preference)
PLATFORM = ParamType("platform", parse_platform)


def shared_options(command: _Command) -> _Command:
    """The flags that create and update share."""
    option = click.option
    options: list[Callable[[Any], Any]] = [
        option("--replicas", type=Number(min=0), help="Number of tasks."),
        option("--max-concurrent", type=Number(min=0), help="Number of job tasks to run concurrently."),
        *autoscale_options(),
        *schedule_options(),
        option("--hostname", metavar="NAME", help="Container hostname."),
        option("--user", "-u", metavar="USER[:GROUP]", help="Username or UID, and optionally group, in the container."),
        option("--workdir", "-w", metavar="DIR", help="Working directory inside the container."),
        option("--entrypoint", metavar="COMMAND", help="Override the image's entrypoint."),
        option("--tty/--no-tty", "-t", default=None, help="Allocate a pseudo-TTY."),
        option("--init/--no-init", default=None, help="Run an init process that forwards signals and reaps processes."),
        option("--read-only/--no-read-only", default=None, help="Mount the container's root filesystem as read only."),
        option("--stop-signal", metavar="SIGNAL", help="Signal to stop the container."),
        option(
            "--stop-grace-period",
            type=DURATION,
            help=f"Time to wait before killing a container. Default: {STOP_GRACE_PERIOD_S:g}s.",
        ),
        option("--limit-cpu", type=CPUS, help="CPU limit, such as 0.5."),
        option("--limit-memory", type=SIZE, help="Memory limit, such as 512m."),
        option("--limit-pids", type=Number(min=0), help="Limit on the number of processes; 0 for unlimited."),
        option("--reserve-cpu", type=CPUS, help="CPUs to reserve."),
        option("--reserve-memory", type=SIZE, help="Memory to reserve."),
        option(
            "--replicas-max-per-node",
            type=Number(min=0),
            help="Maximum number of tasks per node; 0 for unlimited.",
        ),
        option(
            "--strategy",
            type=Words([*STRATEGIES, "default"]),
            help="Placement strategy: spread (least loaded node), binpack (fullest node with room) or random.",
        ),
        option(
            "--max-unavailable",
            type=Number(min=0, max=MAX_REPLICAS),
            help="Most tasks that updates, drains, moves and backups may leave unavailable; 0 for unlimited.",
        ),
        option("--rebalance/--no-rebalance", default=None, help="Allow 'rebalance' to move the tasks."),
        option(
            "--on-disconnect",
            type=enum_choice(TaskSpec.OnDisconnect),
            help="Replace the tasks of an unreachable node, keep them until it returns, or have it stop them first.",
        ),
        option(
            "--disconnect-timeout",
            type=DURATION,
            help="With '--on-disconnect stop': time until an unreachable node has stopped the tasks. Default: 1m.",
        ),
        option(
            "--platform", multiple=True, type=PLATFORM, metavar="OS/ARCH", help="Run only on nodes with this platform."
        ),
        option("--force-port", is_flag=True, help="Publish a port even if a program on a node listens on it."),
        option("--endpoint-mode", type=click.Choice(["vip", "dnsrr"]), help="Endpoint mode."),
        option(
            "--session-affinity",
            type=enum_choice(EndpointSpec.SessionAffinity),
            help="Send all connections of a client to the same task. Default: none.",
        ),
        option("--restart-condition", type=enum_choice(RestartPolicy.Condition), help="When to restart tasks."),
        option(
            "--restart-delay",
            type=DURATION,
            help=f"Delay between restart attempts. Default: {RESTART_DELAY_S:g}s, or none after a run of 10s.",
        ),
        option("--restart-max-attempts", type=Number(min=0), help="Maximum number of restarts; 0 for unlimited."),
        option("--restart-window", type=DURATION, help="Window in which restarts are counted."),
        *_update_options("update"),
        option(
            "--update-canary", type=_CANARY, metavar="N|P%|none", help="Number or percentage of tasks to update first."
        ),
        option(
            "--update-listen-timeout",
            type=ParamType("duration", parse_wait),
            help=f"Time for a task without a health check to listen; 0 for no wait. Default: {LISTEN_TIMEOUT_S:g}s.",
        ),
        *_update_options("rollback"),
        option("--health-cmd", metavar="COMMAND", help="Command to run to check health; '' for the image's."),
        option("--health-interval", type=DURATION, help="Time between running the check."),
        option("--health-timeout", type=DURATION, help="Maximum time to allow one check to run."),
        option("--health-retries", type=Number(min=0), help="Consecutive failures needed to report unhealthy."),
        option("--health-start-period", type=DURATION, help="Start period before failed checks count as retries."),
        option("--health-start-interval", type=DURATION, help="Time between running the check in the start period."),
        option(
            "--health-readiness/--no-health-readiness",
            default=None,
            help="Take traffic away from a task that fails the check, instead of replacing it.",
        ),
        option("--no-healthcheck", is_flag=True, help="Disable the image's health check."),
        *single_options(),
        option("--log-driver", metavar="DRIVER", help="Logging driver; resets the logging options."),
        option("--log-opt", multiple=True, type=PAIR, metavar="KEY=VALUE", help="Logging driver option."),
    ]
    for decorate in reversed(options):
        command = decorate(command)
    return command


def _update_options(what: str) -> list[Callable[[Any], Any]]:
    """`what`: update or rollback."""
    option = click.option
    return [
        option(f"--{what}-parallelism", type=Number(min=0), help=f"Tasks per {what} step; 0 for all at once."),
        option(f"--{what}-delay", type=DURATION, help=f"Delay between {what} steps."),
        option(
            f"--{what}-monitor",
            type=DURATION,
            help=f"Time to monitor each new task for failure. Default: {UPDATE_MONITOR_S:g}s.",
        ),
        option(
            f"--{what}-failure-action",
            type=enum_choice(UpdateConfig.FailureAction),
            help=f"Action on {what} failure.",
        ),
        option(
            f"--{what}-max-failure-ratio",
            type=click.FloatRange(0, 1),
            metavar="RATIO",
            help="Failure ratio to tolerate. Default: 0.",
        ),
        option(f"--{what}-order", type=enum_choice(UpdateConfig.Order), help=f"{what.capitalize()} order."),
        option(
            f"--{what}-allow-overlap/--no-{what}-allow-overlap",
            default=None,
            help="Start first even if both tasks write one local volume or folder.",
        ),
    ]
