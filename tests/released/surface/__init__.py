"""The public surface as facts: the protocol, the HTTP APIs, the Python package, and the command lines."""
