"""The public surface as facts: the protocol, the Python package, and the command lines."""
