"""Which data are backed up and when, and which backups stay."""
