"""HTTP routes: what services declare, who owns a host name, and which nodes and tasks serve it.

May import core.state.
"""
