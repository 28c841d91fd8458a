"""The name that `swarm_manager.relay` has in release 0.2: its modules can be imported from here too."""

from swarm_manager import relay

__path__ = relay.__path__
