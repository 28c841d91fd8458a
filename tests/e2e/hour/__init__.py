"""An hour of examples/shop at a fast pace, in which nothing may grow (`scripts/soak hour`)."""
