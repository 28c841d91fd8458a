"""Targets and nodes that fail, and what must survive that."""
