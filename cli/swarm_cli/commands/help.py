"""`swarm-cli help`: all commands, where `--help` has those of an ordinary day."""

import click

from swarm_cli.render.output import echo


@click.command("help")
@click.argument("words", nargs=-1, metavar="[COMMAND]...")
def help_(words: tuple[str, ...]) -> None:
    """List all commands and options, or explain one command."""
    context = click.get_current_context().find_root()
    for word in words:
        if not isinstance(context.command, click.Group):
            break
        name, command, _ = context.command.resolve_command(context, [word])
        assert command is not None
        context = click.Context(command, context, name)
    formatter = context.make_formatter()
    context.command.format_help(context, formatter)
    echo(formatter.getvalue(), nl=False)
