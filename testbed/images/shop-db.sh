#!/bin/sh
# Stands in for the public image postgres:15, with its paths, its user, and a password for other containers.
set -eu
as_nobody="/usr/bin/setpriv --reuid nobody --regid nogroup --clear-groups"

mkdir -p /var/run/postgresql
chown nobody /var/run/postgresql "$PGDATA"
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    $as_nobody initdb --username postgres --pwfile "$POSTGRES_PASSWORD_FILE" --auth trust --no-sync --wal-segsize 1
    echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
fi
exec $as_nobody postgres -h '*' -c shared_buffers=16MB
