"""The consent to changes of mounts, for every command that gives a service another spec."""

import click

mount_changes_option = click.option(
    "--allow-mount-changes",
    is_flag=True,
    help="Continue if a service would no longer see its data, or a volume would ignore changed settings.",
)

overwrite_option = click.option(
    "--overwrite-files",
    multiple=True,
    is_flag=False,
    flag_value="*",
    metavar="[PATH]",
    help="Replace what containers wrote with your files: all that both have changed, or those at PATH in a container.",
)
