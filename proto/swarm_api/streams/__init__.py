"""Bytes in bulk over gRPC: chunks of bounded size, without needless copies.

Imports only the messages of swarm_api.
"""
