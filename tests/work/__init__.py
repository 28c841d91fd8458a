"""Counts the function calls that one change causes in a whole manager, in a small cluster and in a large one."""
