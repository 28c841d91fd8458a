"""This machine: the node's daemon, files that the user names, and passphrases.

Imports render, the session and the errors.
"""
