"""The name that `swarm_api.project.ssh_agents` has in release 0.2."""

from swarm_api.project.ssh_agents import ssh_agents

__all__ = ["ssh_agents"]
