"""The HAProxy process that serves the routes. Its configuration is decided in core/proxy/.

Start at service.py.
"""
