"""What a drain, update or removal of nodes strands or takes down."""
