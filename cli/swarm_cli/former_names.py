"""Keeps moved names importable from their modules of earlier releases, where type checkers do not see them."""

import sys
from importlib import import_module

_FORMER_ACTIONS = "swarm_cli.actions.former"
_RUNNING = ("scale", "stop", "start", "restart", "kill", "pause", "unpause", "port")
#: By former module: each name, and the module that has it now.
MOVED = {
    "swarm_cli.actions.deploy": {"remove": _FORMER_ACTIONS},
    "swarm_cli.actions.list_images": {"is_unused": "swarm_api.images.listing"},
    "swarm_cli.actions.scale": {"scale_one": _FORMER_ACTIONS},
    "swarm_cli.actions.volumes": {"remove_volume": _FORMER_ACTIONS},
    "swarm_cli.actions.wait": {"name_if_down": _FORMER_ACTIONS},
    "swarm_cli.commands.project": {
        "down": "swarm_cli.commands.down",
        "logs": "swarm_cli.commands.logs",
        "up": "swarm_cli.commands.up",
        **dict.fromkeys(_RUNNING, "swarm_cli.commands.project_running"),
    },
    "swarm_cli.commands.service": {
        **dict.fromkeys(("inspect", "logs"), "swarm_cli.commands.service_details"),
        **dict.fromkeys(("scale", "rebalance"), "swarm_cli.commands.service_scaling"),
        **dict.fromkeys(("create", "update", "name_from_image"), "swarm_cli.commands.service_specs"),
        **dict.fromkeys(("pause", "resume", "promote"), "swarm_cli.commands.service_updates"),
    },
    "swarm_cli.commands.service_running": {"change": _FORMER_ACTIONS},
    "swarm_cli.local.build_context": {"base_images": _FORMER_ACTIONS},
    "swarm_cli.render.revisions": {"field_changes": "swarm_api.syntax.spec_diff"},
}


def keep_former_names(module: str) -> None:
    """Have a module import each of its moved names when it is asked for one: their new modules may import it."""

    def find(name: str) -> object:
        if name not in MOVED[module]:
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        return getattr(import_module(MOVED[module][name]), name)

    vars(sys.modules[module])["__getattr__"] = find
