#!/bin/sh
# Copies WordPress into its volume once, so a new image does not change an existing site.
set -eu
if [ "$1" = apache2-foreground ] && [ ! -e index.php ]; then
    tar -C /usr/src/wordpress --owner www-data --group www-data -c . | tar -x
fi
exec "$@"
