"""What a deploy removes goes only when the deploy has worked. Start with deferred_removals.py."""
