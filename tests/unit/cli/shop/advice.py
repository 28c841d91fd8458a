"""Finds the commands that a text recommends, and judges them."""

import re
import shlex
from dataclasses import dataclass

import click
from swarm_api.namespaces import is_in
from swarm_cli.main import cli

HOLE = "…"  # stands for what the program fills in
_COMMAND = re.compile(
    r"""'(?:sudo\ )?swarm-cli\ ([^']+)' | `(?:sudo\ )?swarm-cli\ ([^`]+)` | "swarm-cli\ ([^"]+)"
    | <code>swarm-cli\ ([^<]+)</code> | (?:^\ *|:\ |\|\ |&&\ )(?:sudo\ )?swarm-cli\ (\D.*?)(?:(?<=\S)\.)?$""",
    re.VERBOSE | re.MULTILINE,
)
_END_OF_COMMAND = re.compile(r" (?:[|<>#]|&&|>&2)(?: |$)|  |; ")
#: Commands that give something up, and those that keep it. A text that names both names the latter first.
_LOSES = re.compile(r"volume (rm|prune)|node rm|leave --force|down .*(-v|--volumes)|recover")
_KEEPS = re.compile(r"(backups|volume) restore|volume (move|cancel)|node (activate|drain)")


@dataclass(frozen=True)
class Parsed:
    """A command line, as the CLI's own parser reads it."""

    name: str
    values: dict
    missing: list
    extra: list


def all_commands(group=cli, path=()):
    """Yield the name of each command that can be run."""
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        is_group = isinstance(command, click.Group)
        if not is_group or command.invoke_without_command:
            yield " ".join([*path, name])
        if is_group:
            yield from all_commands(command, (*path, name))


def commands_in(text):
    """List the recommended command lines, without the program's name."""
    found = (re.sub(r"\s*\n\s*", " ", match[match.lastindex]) for match in _COMMAND.finditer(text))
    return [_END_OF_COMMAND.split(line)[0] for line in found]


def parse(line):
    """Parse a command line without running anything. Raise click.UsageError if the CLI would."""
    command, path, words = cli, [], shlex.split(line)
    words = [word for word in words if word not in ("--help", "--version")]
    while isinstance(command, click.Group) and words and not _is_open(words):
        context = command.make_context(command.name, words)  # some groups reorder their words, or choose a command
        words = [*context._protected_args, *context.args]
        if words:
            name, command, words = command.resolve_command(context, words)
            path.append(name)
    if isinstance(command, click.Group):
        return Parsed(" ".join(path), {}, [], [])
    options = (param for param in command.params if isinstance(param, click.Option) and not param.is_flag)
    if words and any(words[-1] in option.opts for option in options):
        words.append(HOLE)  # the text names an option, and leaves its value to the user
    context = click.Context(command, **command.context_settings)
    values, words, _ = command.make_parser(context).parse_args(words)
    given = {name: value for name, value in values.items() if isinstance(value, str | list | tuple | bool) and value}
    for param in command.params:
        value = given.get(param.name)
        if isinstance(param.type, click.Choice) and isinstance(value, str) and value.islower() and HOLE not in value:
            param.type.convert(value, param, context)
    has_arguments = any(isinstance(param, click.Argument) and param.name in given for param in command.params)
    missing = [param.name for param in command.params if param.required and param.name not in given]
    # Without any argument, the text only names a command.
    return Parsed(" ".join(path), given, missing if has_arguments else [], words)


def _is_open(words):
    """Say whether the program fills in the name of the command."""
    return HOLE in next((word for word in words if not word.startswith("-")), "")


def faults_of(text, namespace=""):
    """Yield what is wrong with the advice in a text, for a user of this namespace."""
    lines = commands_in(text)
    for line in lines:
        try:
            parsed = parse(line)
        except (click.UsageError, ValueError) as error:
            yield f"'{line}' does not parse: {error}"
            continue
        if parsed.missing:
            yield f"'{line}' lacks {parsed.missing}"
        if parsed.extra and HOLE not in line:
            yield f"'{line}' has too many arguments"
        granted = parsed.values.get("namespaces", [parsed.values.get("namespace", "")])
        if namespace and _grants(parsed) and not all(is_in(namespace, name) for name in granted):
            yield f"'{line}' reaches beyond the namespace {namespace}"
    for row in text.splitlines():
        ways = [line for line in commands_in(row) if _LOSES.match(line) or _KEEPS.match(line)]
        if ways and _LOSES.match(ways[0]) and any(map(_KEEPS.match, ways)):
            yield f"'{ways[0]}' comes before the safe way"


def _grants(parsed):
    if parsed.name == "cluster update":
        return "policy" in parsed.values
    return parsed.name in ("user update", "group update", "role create", "role update", "registry login")
