"""Everyday command lines, and what they must do."""
