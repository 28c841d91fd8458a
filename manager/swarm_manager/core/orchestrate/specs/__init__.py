"""What a spec means for its tasks, and what a change of it does."""
