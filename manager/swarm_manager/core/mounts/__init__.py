"""What a deploy does to the data that services mount."""
