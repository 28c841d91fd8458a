"""Validation and meaning of specs: constraints, templates, schedules.  Pure functions without the cluster's state.

Imports the modules of swarm_api, `images` and `text`.
"""
