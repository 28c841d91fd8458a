"""What each release has stored: its record, and the comparison with this code in tests/e2e/test_released_state.py.

record.py    records a release in tests/data/releases        records.py    what a record holds
sample.py    the cluster that each release stores            documents.py  compares JSON output
site.py      its backups, certificates and logins            neighbours.py the servers that these need
depot.py     its quotas, logs, built image and database      studio.py     its follow and its writable folders
"""
