#!/bin/sh
# Asks over TCP, so the server of the first import does not pass. Its login is in the data folder.
exec mariadb --defaults-extra-file=/var/lib/mysql/.my-healthcheck.cnf --protocol=tcp --host=127.0.0.1 -e 'SELECT 1'
