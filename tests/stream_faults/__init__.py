"""Faults in the middle of every kind of stream: tests/e2e plays a few, `scripts/soak streams` all."""
