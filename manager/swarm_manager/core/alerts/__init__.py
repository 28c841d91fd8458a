"""Which problems are alerts, when they begin and end, and what the channels receive."""
