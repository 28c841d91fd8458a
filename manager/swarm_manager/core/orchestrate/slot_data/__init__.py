"""What a slot keeps from task to task: its volumes, its folders and its host name."""
