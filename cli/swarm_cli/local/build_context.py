"""The name that `swarm_api.project.build_context` has in release 0.2."""

from swarm_api.project.build_context import BuildContext, Ignored, read_secrets

from swarm_cli.former_names import keep_former_names

__all__ = ["BuildContext", "Ignored", "read_secrets"]


keep_former_names(__name__)
