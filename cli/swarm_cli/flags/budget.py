"""The one flag that overrides disruption budgets."""

import click

ignore_budget_option = click.option(
    "--ignore-budget", is_flag=True, help="Go ahead even if that exceeds a service's disruption budget."
)
