"""PostgreSQL keeps its data in a `VOLUME` of its image, below the named volume. Its dump comes back all the same."""

import pytest

from tests.e2e.test_dump_restores import DEADLINE_S, App

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

_FILE = """\
services:
  db:
    image: shop-db:local
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/word, PGUSER: postgres}
    secrets: [word]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m}
    volumes: ["data:/var/lib/postgresql"]
    deploy: {placement: {constraints: [%s]}}
secrets:
  word: {file: passphrase}
volumes:
  data: {x-backup: postgres}
"""
_COUNT = "psql -Atc 'select count(*) from rows'"


def test_the_rows_and_the_host_name_come_back_in_place_and_after_a_lost_node(testbed):
    app = App(testbed, "shop-db:local")
    app.up(_FILE % "node.hostname==n2")
    app.up(_FILE % "")
    app.inside("db", "psql -c 'create table rows as select generate_series(1, 100)'")
    hostname = app.inside("db", "hostname")
    app.cli("backups", "run", "app_data")
    assert "has loaded its dump" in app.cli("backups", "test", "app_data")

    app.inside("db", "echo damaged >/var/lib/postgresql/data/PG_VERSION")
    app.cli("backups", "restore", "app_data", "--yes")
    app.prints("db", _COUNT, "100")

    app.node.power_off()
    app.swarm.wait_ready(1, DEADLINE_S)
    app.cli("backups", "restore", "app_data", "--yes")
    app.prints("db", _COUNT, "100")
    assert app.inside("db", "hostname") == hostname
