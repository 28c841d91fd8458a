"""What the client does by itself in a cluster whose version is below 0.3.

Such a cluster refuses later RPCs (`ManagerConnection.has_version`), so each module does one job with those of 0.2.
A cluster has that version after an old backup or data folder was opened, until its upgrade is finalized.
"""
