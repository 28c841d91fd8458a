#!/bin/sh
# The application of all scripts. It tells PostgreSQL what it does:
#
#   app serve NAME [schema]   starts a server, which may first look up the last migration
#   app relay                 starts a stand-in for a database, which leads to the witness
#   app migrate, app WORDS    does one deed
set -eu
. /app/release # SCRIPT, RELEASE, FAULT and WITNESS

# Busybox has no psql, so this speaks the protocol: a login, a query and a goodbye.
sql() {
    length=$((${#1} + 5))
    {
        printf '\000\000\000\047\000\003\000\000user\000nobody\000database\000postgres\000\000'
        printf "Q\\000\\000\\$(printf %03o $((length / 256)))\\$(printf %03o $((length % 256)))%s\\000" "$1"
        printf 'X\000\000\000\004'
    } | nc "${DATABASE:-$WITNESS}" 5432 | tr '\000' '\n' | grep -e 'INSERT 0 1' -e 'SELECT 1' >/dev/null
}

# A cluster may need a moment to spread the name of a new container.
await_database() {
    for _ in $(seq 30); do
        sql 'select 1' && return
        sleep 1
    done
    exit 9
}

record() { # KIND TEXT [MORE_SQL]
    settings=$(echo ${SETTING:-} $(cat /run/secrets/token /site.conf 2>/dev/null))
    await_database
    sql "insert into deeds (script, host, kind, text)
         values ('$SCRIPT', '$(hostname)', '$1', '$2 $RELEASE${settings:+ with $settings}' ${3:-})"
}

case $1 in
serve)
    [ "$FAULT" != start ] || exit 5
    last="select text from deeds where script = '$SCRIPT' and text like 'migrate %' order by id desc limit 1"
    record start "$2" "${3:+|| ', after ' || coalesce(($last), 'nothing')}"
    touch /tmp/ready
    exec sleep 3000
    ;;
relay)
    nc -ll -p 5432 -e nc "$WITNESS" 5432 &
    DATABASE=127.0.0.1 record start db
    touch /tmp/ready
    wait
    ;;
migrate)
    [ "$FAULT" != migration ] || { record deed 'fail to migrate'; exit 3; }
    record deed migrate
    ;;
*) record deed "$*" ;;
esac
