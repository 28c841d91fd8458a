"""Certificates, join tokens, and the encryption of backups.

Imports the modules of swarm_api, `files` and `text`.
"""
