"""A year of examples/shop on a real manager with a virtual clock. Nodes and the outside world are models."""
