"""How the names of the volumes and configs that stand for a project's paths begin."""

_STACK_LENGTH = 29  # a name of 63 characters also has 24 of the path, a digest of 8, and two separators


def folder_namespace(stack: str) -> str:
    """Return the stack's name as far as it fits into these names."""
    return stack[:_STACK_LENGTH]
