"""This node's images: those that it offers to other nodes, fetches from them, and removes.

May import engine, tasks, transfers and manager_link.  It is imported when an image is first missing or asked for.
"""
