"""Seeded histories, played under docker compose and on a cluster: see docs/internals/testing.md."""
