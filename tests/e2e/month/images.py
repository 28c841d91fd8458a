"""Stand-ins for the public images that the application names. Debian 12 has PostgreSQL 15, and Debian 13 has 17."""

from dataclasses import replace

from testbed.images.installed import InstalledImage, Software
from testbed.images.recipe import PATH_VALUE
from tests.e2e.applications.images import IMAGES as APPLICATION_IMAGES

_POSTGRES_17 = APPLICATION_IMAGES["postgres:latest"]
_POSTGRES_15 = replace(
    _POSTGRES_17,
    debian="bookworm",
    software=replace(
        _POSTGRES_17.software,
        packages="postgresql-15 gosu",
        script=_POSTGRES_17.software.script.replace("/17", "/15"),
    ),
    environment={**_POSTGRES_17.environment, "PATH": f"/usr/lib/postgresql/15/bin:{PATH_VALUE}"},
)
#: The hosts reach no index of packages, so the base image has the libraries that a Dockerfile would install.
_PYTHON = Software(
    packages="python3-django gunicorn python3-psycopg python3-rq curl",
    script="find /usr/lib/python3/dist-packages/django -name '*.[pm]o' ! -path '*/en/*' -delete",
)
_SERVERS = Software(packages="nginx redis-server", script="mkdir /data")

IMAGES = {
    "python:3": InstalledImage(_PYTHON, command=["python3"]),
    "postgres:15": _POSTGRES_15,
    "postgres:17": _POSTGRES_17,
    "redis:8": InstalledImage(
        _SERVERS, command=["redis-server", "--protected-mode", "no"], volumes=["/data"], ports=[6379], workdir="/data"
    ),
    "nginx:1": InstalledImage(_SERVERS, command=["nginx", "-g", "daemon off;"], ports=[80], stop_signal="SIGQUIT"),
}
