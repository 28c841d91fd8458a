"""This machine as a node: how it becomes one, what runs meanwhile, its certificate, its address and its manager.

May import all other packages; only `daemon` imports it.
"""
