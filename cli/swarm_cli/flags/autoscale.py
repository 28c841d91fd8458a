"""The flags of autoscaling, and how they change a spec."""

from collections.abc import Callable, Mapping
from typing import Any

import click
from swarm_api.defaults import MAX_REPLICAS
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.quantities import parse_rate

from swarm_cli.flags.param_type import CPUS, Number, ParamType

_FIELDS = {
    "autoscale_min": "min_replicas",
    "autoscale_max": "max_replicas",
    "autoscale_cpu": "nano_cpus",
    "autoscale_requests": "requests",
}


def autoscale_options() -> list[Callable[[Any], Any]]:
    """Return the options that `service create` and `service update` share."""
    replicas = Number(min=1, max=MAX_REPLICAS)
    return [
        click.option("--autoscale-min", type=replicas, help="Fewest replicas when autoscaling (default: 1)."),
        click.option("--autoscale-max", type=replicas, help="Most replicas when autoscaling."),
        click.option("--autoscale-cpu", type=CPUS, help="Scale so that each replica uses so many cores; 0 for none."),
        click.option(
            "--autoscale-requests",
            type=ParamType("number", parse_rate),
            help="Scale so that each replica gets so many requests a second through its routes; 0 for none.",
        ),
        click.option("--no-autoscale", is_flag=True, default=None, help="Turn autoscaling off, and keep the replicas."),
    ]


def apply_autoscale(spec: ServiceSpec, flags: Mapping[str, Any]) -> None:
    """Apply the given flags. Raises ValueError if they contradict each other."""
    given = {field: flags[flag] for flag, field in _FIELDS.items() if flags.get(flag) is not None}
    if flags.get("no_autoscale"):
        if given:
            raise ValueError("--no-autoscale contradicts the other flags of autoscaling; use one or the others.")
        spec.ClearField("autoscale")
    if given and not spec.HasField("autoscale"):
        spec.autoscale.min_replicas = 1
    for field, value in given.items():
        setattr(spec.autoscale, field, value)
