# `dump` prints a backup, `load` restores it, and `copy DATABASE NEW` loads one of its databases under a new name.
# Any member can run this: it connects to the primary.
set -eu
if [ -z "${SWARM_TEST_RESTORE:-}" ]; then
    PGPASSWORD=$(tr -d '\r' </run/secrets/superuser_password)
    export PGPASSWORD PGHOST=1.db,2.db,3.db PGTARGETSESSIONATTRS=primary PGCONNECT_TIMEOUT=5
fi
# Settings of a database or role must not get in the way.
export PGOPTIONS='-c client_min_messages=error -c default_transaction_read_only=off -c statement_timeout=0
    -c lock_timeout=0 -c transaction_timeout=0 -c idle_session_timeout=0 -c role=none'

case "${1:-} $#" in
'dump 1') exec python3 dump.py ;;
'load 1') exec python3 load.py ;;
'copy 3') exec python3 load.py "$2" "$3" ;;
esac
echo 'Usage: backup.sh dump | load | copy DATABASE NEW' >&2
exit 2
