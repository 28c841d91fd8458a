"""Errors of the operating system, as part of a sentence that says what was being done."""


def os_reason(error: OSError) -> str:
    """Return the reason without its number, after the file if there is one: `/var/lib/x: Permission denied`."""
    reason = error.strerror or str(error) or type(error).__name__
    return f"{error.filename}: {reason}" if error.filename else reason
