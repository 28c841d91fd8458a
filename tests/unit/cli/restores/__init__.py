"""What a restore agrees to, and what it leaves to the user."""
