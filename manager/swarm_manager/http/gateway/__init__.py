"""The HTTPS port of a manager: the web page's files, its WebSocket, and the JSON API. It is an adapter to the door.

`port.py`, `connections.py` and `tls.py` do not import aiohttp: a manager loads that when the first visitor comes.
"""
