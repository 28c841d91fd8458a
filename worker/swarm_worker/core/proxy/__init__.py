"""HAProxy's files as a function of the node's assignments (build.py), and the step between two plans (changes.py)."""
