"""How managers and workers serve their metrics to Prometheus.

Imports the helpers of swarm_api, none of its other packages.
"""
