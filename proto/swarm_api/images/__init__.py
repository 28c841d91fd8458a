"""Container images: their names, their archives, and logins to their registries.

Imports the messages and names of swarm_api, none of its other packages.
"""
