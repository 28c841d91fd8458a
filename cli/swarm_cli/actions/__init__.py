"""What several commands do: deploy, list tasks, rebalance, wait.

Imports flags, local, render and the session; commands import it.
"""
