#!/bin/sh
# The server itself keeps its data under the host name, in mnesia/rabbit@HOSTNAME.
set -eu
if [ "$(id -u)" = 0 ]; then
    find /var/lib/rabbitmq ! -user rabbitmq -exec chown rabbitmq {} +
    exec gosu rabbitmq env HOME="$HOME" "$0" "$@"
fi
exec "$@"
