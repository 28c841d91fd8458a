"""Floating addresses on this node: in the kernel, on the wire, and at a cloud provider."""
