"""The manager: replicates the cluster's state and, while it leads, decides what runs where.

Imports swarm_api, never the worker or the command line.  Start with server.py.
"""
