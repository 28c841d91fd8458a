"""When a task without a health check counts as working. Start with proofs.py."""
