"""How managers and workers serve their metrics to Prometheus.

Imports the modules of swarm_api and `runtime`.
"""
