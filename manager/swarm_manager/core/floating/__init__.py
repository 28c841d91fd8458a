"""Floating addresses: which may be added, which node holds each, and how each is doing."""
