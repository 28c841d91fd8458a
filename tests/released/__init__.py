"""What is released keeps working: the record of each release, and its comparison with this code.

record.py    records a release in tests/data/releases        surface/     names and shapes that programs rely on
records.py   what a record holds, and its exceptions         documents.py compares JSON output
sample.py    the cluster that each release stores            tests/e2e/test_released_state.py opens it
site.py      its backups, certificates and logins            neighbours.py the servers that these need
depot.py     its quotas, logs, built image and database      studio.py    its follow and its writable folders
"""
