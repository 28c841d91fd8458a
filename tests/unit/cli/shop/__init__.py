"""examples/shop on a cluster in this process: every command against it, and the advice that commands give."""
