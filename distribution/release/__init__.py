"""`scripts/release`: runs what CI leaves out, builds the packages and the manual, and tags the commit."""


class ReleaseError(Exception):
    """The release cannot go on. The message says why, and what to do."""
