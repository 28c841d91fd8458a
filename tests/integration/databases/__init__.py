"""The recipes of `x-backup`, against real database servers on loopback."""
