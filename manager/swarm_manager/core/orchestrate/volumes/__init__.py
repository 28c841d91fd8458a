"""Volumes as changes to the state: found, lost, moved, handed over and removed."""
