"""The logs that a node keeps of containers that it has removed, and of the requests to its proxy."""
