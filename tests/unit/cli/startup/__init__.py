"""What short commands import and read before they ask a manager."""
