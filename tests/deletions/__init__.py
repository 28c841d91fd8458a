"""What each deleting command removes, compared with docker compose."""
