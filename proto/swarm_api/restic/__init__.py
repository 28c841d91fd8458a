"""Runs restic, which keeps the backups in a target."""
