"""The name that `swarm_api.text.plain_data` has in release 0.2."""

from swarm_api.text.plain_data import field_data, to_data

__all__ = ["field_data", "to_data"]
