"""What a manager serves over HTTP: the web page, the JSON API, metrics, and targets for Prometheus.

May import rpc, store and core.
"""
