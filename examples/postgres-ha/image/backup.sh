# Dumps the database `app`, or loads such a dump. Any member can run this: it connects to the primary.
set -eu
if [ -z "${SWARM_TEST_RESTORE:-}" ]; then
    PGPASSWORD=$(tr -d '\r' </run/secrets/superuser_password)
    export PGPASSWORD PGHOST=1.db,2.db,3.db PGTARGETSESSIONATTRS=primary PGCONNECT_TIMEOUT=5
fi

case $1 in
dump)
    pg_dump --format=custom --compress=0 app
    ;;
load)
    # Clients keep the old database until the new one is complete.
    dropdb --if-exists --force app_loading
    createdb --owner=app --template=template0 app_loading
    pg_restore --single-transaction --dbname=app_loading
    psql -qc ANALYZE app_loading
    psql -qv ON_ERROR_STOP=1 -c 'DROP DATABASE IF EXISTS app (FORCE)' -c 'ALTER DATABASE app_loading RENAME TO app'
    ;;
esac
