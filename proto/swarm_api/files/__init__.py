"""Reading and writing files safely, also from inside the container image.

Imports nothing of swarm_api.
"""
