"""What holds it up? The rules by which one service waits for another. Start with update_blockers.py."""
