"""The applications' images. Users, paths, variables and volumes are those of the official ones."""

from pathlib import Path

from testbed.images.installed import InstalledImage, Software
from testbed.images.recipe import PATH_VALUE

_FILES = Path(__file__).with_name("entrypoints")
_ENTRYPOINT = "/usr/local/bin/docker-entrypoint.sh"

_WORDPRESS = Software(
    packages="wordpress libapache2-mod-php php-mysql php-xml",
    script="""
        cp -rL /usr/share/wordpress /usr/src/wordpress || test -e /usr/src/wordpress/index.php
        rm -rf /usr/share/wordpress /var/www/html/* /usr/src/wordpress/wp-config.php /usr/src/wordpress/.htaccess
        chown -R www-data:www-data /usr/src/wordpress /var/www/html
        chmod 1777 /var/www/html
        ln -sf /dev/stderr /var/log/apache2/error.log
        ln -sf /dev/stdout /var/log/apache2/access.log
    """,
)
_MARIADB = Software(
    users={"mysql": 999},
    packages="mariadb-server gosu",
    script="""
        rm -rf /var/lib/mysql /var/lib/mariadb /etc/mysql/mariadb.conf.d/*
        install -d -o mysql -g mysql /var/lib/mysql /run/mysqld
        mkdir /docker-entrypoint-initdb.d
    """,
)
_POSTGRES = Software(
    users={"postgres": 999},
    packages="postgresql-17 gosu",
    script="""
        rm -rf /var/lib/postgresql /etc/postgresql/17 /usr/lib/postgresql/17/lib/bitcode
        rm /usr/lib/postgresql/17/lib/llvmjit* /usr/lib/*/libLLVM* /usr/lib/*/libz3*
        install -d -o postgres -g postgres -m 1777 /var/lib/postgresql /var/lib/postgresql/data
        install -d -o postgres -g postgres -m 3777 /run/postgresql
    """,
)
_MINIFLUX = Software(packages="miniflux dbconfig-no-thanks", script="rm -rf /etc/miniflux")
_RABBITMQ = Software(
    users={"rabbitmq": 999},
    packages="rabbitmq-server gosu",
    script="rm -rf /var/lib/rabbitmq && install -d -o rabbitmq -g rabbitmq -m 1777 /var/lib/rabbitmq",
)
_PYTHON = Software(packages="python3 python3-pika")
_MOSQUITTO = Software(
    users={"mosquitto": 1883},
    packages="mosquitto mosquitto-clients",
    script="install -d -o mosquitto -g mosquitto /mosquitto /mosquitto/config /mosquitto/data /mosquitto/log",
)
_NODE_RED = Software(
    users={"node-red": 1000},
    packages="nodejs",
    npm="node-red@4.0.9",
    script="install -d -o node-red -g node-red /data /usr/src/node-red",
)
_PROMETHEUS = Software(
    packages="prometheus",
    script="rm /usr/bin/promtool && install -d -o 65534 -g 65534 /prometheus",
)

IMAGES = {
    "wordpress:latest": InstalledImage(
        _WORDPRESS,
        files={
            _ENTRYPOINT: _FILES / "wordpress.sh",
            "/usr/local/bin/apache2-foreground": _FILES / "apache2-foreground.sh",
            "/usr/src/wordpress/wp-config.php": _FILES / "wp-config.php",
        },
        entrypoint=[_ENTRYPOINT],
        command=["apache2-foreground"],
        volumes=["/var/www/html"],
        ports=[80],
        workdir="/var/www/html",
        stop_signal="SIGWINCH",
    ),
    "mariadb:11": InstalledImage(
        _MARIADB,
        files={
            _ENTRYPOINT: _FILES / "mariadb.sh",
            "/usr/local/bin/healthcheck.sh": _FILES / "mariadb-healthcheck.sh",
            "/etc/mysql/mariadb.conf.d/docker.cnf": "[mariadbd]\ndatadir=/var/lib/mysql\nskip-name-resolve\n",
        },
        entrypoint=[_ENTRYPOINT],
        command=["mariadbd"],
        volumes=["/var/lib/mysql"],
        ports=[3306],
    ),
    "postgres:latest": InstalledImage(
        _POSTGRES,
        files={_ENTRYPOINT: _FILES / "postgres.sh"},
        entrypoint=[_ENTRYPOINT],
        command=["postgres"],
        environment={
            "PATH": f"/usr/lib/postgresql/17/bin:{PATH_VALUE}",
            "PGDATA": "/var/lib/postgresql/data",
            "LANG": "C.UTF-8",
        },
        volumes=["/var/lib/postgresql/data"],
        ports=[5432],
        stop_signal="SIGINT",
    ),
    "miniflux:latest": InstalledImage(
        _MINIFLUX, command=["miniflux"], environment={"LISTEN_ADDR": "0.0.0.0:8080"}, ports=[8080], user="65534"
    ),
    "rabbitmq:4": InstalledImage(
        _RABBITMQ,
        files={_ENTRYPOINT: _FILES / "rabbitmq.sh", "/etc/rabbitmq/rabbitmq.conf": "log.console = true\n"},
        entrypoint=[_ENTRYPOINT],
        command=["rabbitmq-server"],
        environment={"PATH": f"/usr/lib/rabbitmq/bin:{PATH_VALUE}", "HOME": "/var/lib/rabbitmq", "LANG": "C.UTF-8"},
        volumes=["/var/lib/rabbitmq"],
        ports=[4369, 5672, 25672],
    ),
    "python:3": InstalledImage(_PYTHON, command=["python3"]),
    "eclipse-mosquitto:2": InstalledImage(
        _MOSQUITTO,
        files={_ENTRYPOINT: _FILES / "mosquitto.sh"},
        entrypoint=[_ENTRYPOINT],
        command=["mosquitto", "-c", "/mosquitto/config/mosquitto.conf"],
        volumes=["/mosquitto/data", "/mosquitto/log"],
        ports=[1883],
    ),
    "node-red:latest": InstalledImage(
        _NODE_RED,
        entrypoint=["node-red", "--userDir", "/data", "flows.json"],
        environment={"HOME": "/usr/src/node-red"},
        ports=[1880],
        user="node-red",
        workdir="/usr/src/node-red",
        healthcheck=["CMD", "node", "-e", "require('http').get('http://127.0.0.1:1880', () => process.exit())"],
    ),
    "prometheus:latest": InstalledImage(
        _PROMETHEUS,
        entrypoint=["prometheus"],
        command=["--config.file=/etc/prometheus/prometheus.yml"],
        volumes=["/prometheus"],
        ports=[9090],
        user="nobody",
        workdir="/prometheus",
    ),
}
