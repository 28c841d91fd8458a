"""`swarm-cli network trace`: where the path from a task to a name or an address breaks (docs/start/troubleshooting.md).

May import what the rest of relay may.  Start with walk.py.
"""
