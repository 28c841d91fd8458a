"""Arguments that name an object, with shell completion from the cluster."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

import click
from click.shell_completion import CompletionItem
from swarm_api.naming import node_name

if TYPE_CHECKING:
    from swarm_api.client.client import Client

_COMPLETION_BUDGET_S = 1.0  # completion must feel immediate


class ObjectName(click.ParamType[str]):
    """The name, the id or a unique prefix of the id of an object."""

    def __init__(self, kind: str, names: Callable[["Client"], Iterable[str]]) -> None:
        self.name = kind
        self.names = names

    def shell_complete(self, ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        """The names with this prefix; none when no manager answers in time."""
        del param
        from swarm_api.client.client import Client
        from swarm_api.client.errors import ClientError

        given = ctx.find_root().params  # there is no session: completion parses the options, and runs no command
        try:
            with Client.connect(
                given["managers"] or (),
                context=given["context"],
                state_dir=given["state_dir"],
                run_dir=given["run_dir"],
                budget_s=_COMPLETION_BUDGET_S,
            ) as client:
                return [CompletionItem(name) for name in sorted(self.names(client)) if name.startswith(incomplete)]
        except ClientError:
            return []


SERVICE = ObjectName("service", lambda client: [s.spec.annotations.name for s in client.services.list()])
NODE = ObjectName("node", lambda client: [node_name(n) for n in client.nodes.list()])
STACK = ObjectName("stack", lambda client: [s.stack.annotations.name for s in client.stacks.list()])
NETWORK = ObjectName("network", lambda client: [n.spec.annotations.name for n in client.networks.list()])
VOLUME = ObjectName("volume", lambda client: [v.spec.annotations.name for v in client.volumes.list()])
SECRET = ObjectName("secret", lambda client: [s.spec.annotations.name for s in client.secrets.list()])
USER = ObjectName("user", lambda client: [u.spec.annotations.name for u in client.users.list()])
GROUP = ObjectName("group", lambda client: [g.spec.annotations.name for g in client.groups.list()])
ROLE = ObjectName("role", lambda client: [r.spec.annotations.name for r in client.roles.list()])
CONFIG = ObjectName("config", lambda client: [c.spec.annotations.name for c in client.configs.list()])
