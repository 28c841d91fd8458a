"""A week in the life of examples/shop: commands and faults under a visitor's orders, and a judge outside."""
