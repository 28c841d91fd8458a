"""How enumerations, events, durations and mistyped names read to people.

Imports the messages and kinds of swarm_api, none of its other packages.
"""
