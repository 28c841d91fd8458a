"""May this slot change? Rolling updates, fallbacks and rollbacks. Start with update.py."""
