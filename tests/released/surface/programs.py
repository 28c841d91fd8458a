"""The facts of the three programs: commands, flags (hidden ones too), exit codes, settings and variables."""

import argparse
import dataclasses
import re
from collections.abc import Iterator
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import click
from swarm_cli import errors, main
from swarm_manager.config import Settings
from swarm_worker import config

from tests.released.surface.facts import Fact

_VARIABLE = re.compile(r'(?<=")(?:RAFTSWARM|SWARM|COMPOSE|XDG)_[A-Z_]+(?=")')


def facts() -> Iterator[Fact]:
    yield from command_facts("swarm-cli", main.cli)
    manager = import_module("swarm_manager.main" if find_spec("swarm_manager.main") else "swarm_manager.server")  # 0.1
    yield from _daemon_facts("swarm-manager", manager._parser())
    yield from _daemon_facts("swarm-worker", config._parser())
    yield "exit codes", {f"{name}={code}" for name, code in vars(errors).items() if name.startswith("EXIT_")}
    yield "settings of the manager", {field.name for field in dataclasses.fields(Settings)}
    yield "settings of the worker", {field.name for field in dataclasses.fields(config.Config)}
    for package in ("swarm_api", "swarm_cli", "swarm_manager", "swarm_worker"):
        for file in Path(import_module(package).__path__[0]).rglob("*.py"):
            yield from ((f"variable {name}", set()) for name in _VARIABLE.findall(file.read_text()))


def command_facts(path: str, command: click.Command) -> Iterator[Fact]:
    """Describe a command of click and all below it. Arguments are named by their place."""
    arguments = [parameter for parameter in command.params if isinstance(parameter, click.Argument)]
    needs = set()
    for parameter in command.params:
        spellings = [*parameter.opts, *parameter.secondary_opts]
        if parameter in arguments:
            spellings = [f"ARGUMENT{arguments.index(parameter) + 1}"]
        if parameter.required:
            needs.add(f"needs:{spellings[0]}")
        yield from ((f"flag {path} {spelling}", _traits(parameter)) for spelling in spellings)
    yield f"command {path}", needs
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from command_facts(f"{path} {name}", command.get_command(context, name))


def _traits(parameter: click.Parameter) -> set[str]:
    if getattr(parameter, "is_flag", False):
        return {"switch"}
    traits = {"value", "repeatable"} if parameter.multiple or parameter.nargs < 0 else {"value"}
    if isinstance(parameter.default, str | int | float) and parameter.default:
        traits.add(f"default:{parameter.default}".removesuffix(".0"))
    return traits | _choices(getattr(parameter.type, "choices", None))


def _daemon_facts(path: str, parser: argparse.ArgumentParser) -> Iterator[Fact]:
    actions = parser._actions
    yield (
        f"command {path}",
        {f"needs:{flag}" for action in actions if action.required for flag in action.option_strings},
    )
    for action in actions:
        for spelling in action.option_strings:
            yield f"flag {path} {spelling}", {"switch" if action.nargs == 0 else "value"} | _choices(action.choices)
        if action.nargs == argparse.PARSER:
            for name, command in action.choices.items():
                yield from _daemon_facts(f"{path} {name}", command)


def _choices(choices: tuple[str, ...] | None) -> set[str]:
    return {"needs:a-choice", *(f"choice:{choice}" for choice in choices)} if choices else set()
