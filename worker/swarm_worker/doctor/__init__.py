"""The checks of `swarm-cli doctor`, of which `init` and `join` run a part.  Start with catalogue.py.

A check is a function of a `Machine` that yields at least one finding if it applies.  It may block, and changes nothing.
May import engine, tasks and net.
"""
