"""Bytes from node to node (transfers.proto): directly where the nodes reach each other, else through a manager.

May import manager_link.
"""
