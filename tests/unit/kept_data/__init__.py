"""What a slot keeps with its data, and what it cannot keep."""
