"""The node's networking: networks, virtual IPs, published ports and DNS, made equal to the assignments.

`reconciler` drives `network`, which uses all others except `trace`, which only observes.  May import core and libc.
"""
