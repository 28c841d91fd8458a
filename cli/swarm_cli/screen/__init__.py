"""The full-screen view of `swarm-cli top`.

Imports render and the session; only the command imports it, because Textual takes a while to load.
"""
