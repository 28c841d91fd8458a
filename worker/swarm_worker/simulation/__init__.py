"""Nodes that only pretend to run tasks, and the process that makes a cluster of them and of real managers."""
