#!/bin/bash
# Imports only into an empty folder, through a server without a port. An import that was cut short is never finished.
set -eu
[ "$1" = mariadbd ] || exec "$@"
data=/var/lib/mysql
if [ "$(id -u)" = 0 ]; then
    find "$data" /run/mysqld ! -user mysql -exec chown mysql: {} +
    exec gosu mysql "$0" "$@"
fi

if [ ! -d "$data/mysql" ]; then
    mariadb-install-db --datadir="$data" --auth-root-authentication-method=normal --skip-test-db >/dev/null
    "$@" --skip-networking &
    until mariadb -uroot -e 'SELECT 1' >/dev/null 2>&1; do sleep 1; done
    check_password=$(head -c 12 /dev/urandom | base64)
    (umask 077 && printf '[mariadb-client]\nuser=healthcheck\npassword="%s"\n' "$check_password" >"$data/.my-healthcheck.cnf")
    mariadb -uroot <<SQL
DELETE FROM mysql.global_priv WHERE user = 'root' AND host != 'localhost';
FLUSH PRIVILEGES;
CREATE USER healthcheck@localhost IDENTIFIED BY '$check_password';
CREATE USER healthcheck@'127.0.0.1' IDENTIFIED BY '$check_password';
CREATE DATABASE \`$MYSQL_DATABASE\`;
GRANT ALL ON \`$MYSQL_DATABASE\`.* TO '$MYSQL_USER'@'%' IDENTIFIED BY '$MYSQL_PASSWORD';
GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$MYSQL_ROOT_PASSWORD' WITH GRANT OPTION;
SET PASSWORD FOR root@localhost = PASSWORD('$MYSQL_ROOT_PASSWORD');
SQL
    shopt -s nullglob
    for file in /docker-entrypoint-initdb.d/*.sql; do
        MYSQL_PWD=$MYSQL_ROOT_PASSWORD mariadb -uroot "$MYSQL_DATABASE" <"$file"
    done
    kill $!
    wait $!
fi
exec "$@"
