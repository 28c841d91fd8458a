"""The flags that scripts for Docker Swarm give to `stack` and `service`, and that are none of ours."""

from swarm_cli.flags.dialects import Dialect

_OF_WINDOWS = {"--isolation --credential-spec": "it is for Windows containers; leave it out"}
_WITH_IDS = {"--no-resolve": "'--format json' has the ids"}

STACK_DIALECTS = {
    "deploy": Dialect(other_names="up"),
    "rm": Dialect(other_names="down remove"),
    "ls": Dialect(other_names="list"),
    "ps": Dialect(refused=_WITH_IDS),
    "config": Dialect(refused={"--skip-interpolation": "the output always has the variables' values; leave it out"}),
}
SERVICE_DIALECTS = {
    "create": Dialect("--no-resolve-image", _OF_WINDOWS),
    "update": Dialect(refused=_OF_WINDOWS),
    "inspect": Dialect("--pretty"),
    "logs": Dialect("--no-trunc --no-task-ids", _WITH_IDS),
    "ps": Dialect(refused=_WITH_IDS),
    "rm": Dialect(other_names="remove"),
    "ls": Dialect(other_names="list"),
}
