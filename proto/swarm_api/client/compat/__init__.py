"""What the client does by itself in a cluster whose upgrade to this release is not finalized.

Such a cluster refuses new RPCs (`ManagerConnection.is_finalized`), so each module does one job with the previous
release's. The modules are deleted when work on the next release begins.
"""
