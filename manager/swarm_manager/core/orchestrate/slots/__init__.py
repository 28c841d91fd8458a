"""Gives a service its slots, and keeps a task in each. Start with reconciler.py."""
