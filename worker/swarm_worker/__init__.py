"""The node's daemon: it runs the tasks the leader assigns, on this machine's Docker engine.

Imports swarm_api, never the manager or the command line.  Start with node/services.py.
"""
