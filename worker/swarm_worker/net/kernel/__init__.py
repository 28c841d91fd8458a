"""How the worker reads and changes the kernel's networking: netlink, /proc and the system's commands.

Imports only `errors` and `families` of its parent; only `netlink` imports pyroute2.
"""
