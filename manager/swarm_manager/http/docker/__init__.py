"""Docker's API, as an adapter to the door. It holds no rule, and reaches the cluster only as its caller.

`endpoint.py` and what it imports do without aiohttp: a manager loads that when the first client comes.
"""
