"""The cluster's events: what a change set means to people.

May import core.orchestrate, core.access and core.state.
"""
