"""Stacks that follow a git repository: when a commit is deployed, with whose rights, and how that is judged."""
