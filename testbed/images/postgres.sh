#!/bin/sh
# Runs PostgreSQL on /data. Like the usual images, it makes a new database where it finds none.
set -eu
as_nobody="/usr/bin/setpriv --reuid nobody --regid nogroup --clear-groups /usr/lib/postgresql/15/bin"

# PostgreSQL's own lock holds a process id, which says nothing in another container.
exec 9>/data/lock
flock -n 9 || { hostname >>/data/second-writers; exit 1; }

if [ ! -e "$PGDATA" ]; then
    chown nobody /data
    rm -rf /data/new
    $as_nobody/initdb --auth trust --no-sync --wal-segsize 1 /data/new
    echo "host all all all trust" >>/data/new/pg_hba.conf
    echo "create table rows (id bigint primary key)" | $as_nobody/postgres --single -D /data/new postgres
    mv /data/new "$PGDATA"
fi
exec $as_nobody/postgres -h '*' -k /tmp -c shared_buffers=16MB
