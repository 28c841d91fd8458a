"""What a daemon's process needs: asyncio tasks, logs, and measures of latency.

Imports nothing of swarm_api.
"""
