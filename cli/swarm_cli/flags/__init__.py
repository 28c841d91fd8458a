"""Options and arguments that several commands share, and how they change a spec.

Imports render, the session and the errors; actions and commands import it.
"""
