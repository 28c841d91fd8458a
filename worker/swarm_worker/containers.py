"""The name that `swarm_worker.rpc` has in release 0.2: its modules can be imported from here too."""

from swarm_worker import rpc

__path__ = rpc.__path__
