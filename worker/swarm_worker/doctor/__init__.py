"""The checks of `swarm-cli doctor`, of which `init` and `join` run a part.  Start with catalogue.py.

May import engine, tasks and net.
"""
