"""`x-backup: redis` against Debian's Redis and conda-forge's Valkey."""

import json

import pytest
from swarm_api.specs_pb2 import BackupPolicy

from tests.integration.databases.programs import from_conda_forge, from_debian, libraries
from tests.integration.databases.server import PASSWORD, Server

pytestmark = pytest.mark.timeout(600)  # the first run downloads the server

KEYS = 'SET text "a\\x00\\xff"\nEXPIREAT text 4000000000\nSELECT 3\nRPUSH list a b\n'
CONTENT = "DBSIZE\nGET text\nEXPIRETIME text\nSELECT 3\nLRANGE list 0 -1\n"
EXPECTED = b"1\na\x00\xff\n4000000000\nOK\na\nb\n"


class Redis(Server):
    database = BackupPolicy.DATABASE_REDIS

    def __init__(self, name, shell):
        self.name = name
        if name == "valkey":
            super().__init__(shell, from_conda_forge("valkey-server").glob("bin/valkey-*"))
        else:
            root = from_debian("redis-server")
            super().__init__(shell, root.glob("usr/bin/redis-*"), libraries(root))
        self.address = ["--bind", "127.0.0.1", "--port", str(self.port)]

    def serve(self, *arguments):
        self.container.args[:] = [f"{self.name}-server", *arguments, *self.address]
        self.start()

    def command_line(self):
        return self.container.args

    def client(self, *arguments, **options):
        return self.run(
            f"{self.name}-cli", "-p", str(self.port), *arguments, env={"REDISCLI_AUTH": PASSWORD}, **options
        )

    def is_ready(self):
        return b"PONG" in self.client("PING", check=False).stdout

    def ask(self, commands):
        return self.client(stdin=commands.encode()).stdout

    def restore(self, dump):
        self.load(dump)
        self.stop()
        self.start()


@pytest.fixture(
    params=[
        pytest.param(("redis", "busybox"), id="busybox"),
        pytest.param(("redis", "dash"), id="dash", marks=pytest.mark.soak),
        pytest.param(("valkey", "dash"), id="valkey", marks=pytest.mark.soak),
    ]
)
def kind(request):
    return request.param


@pytest.fixture
def server(kind):
    with Redis(*kind) as made:
        yield made


@pytest.mark.parametrize("options", [["--dbfilename", "my data.rdb"], ["--appendonly", "yes"]], ids=["rdb", "aof"])
def test_a_load_works_over_later_keys_and_into_a_new_server(server, kind, options):
    server.serve("--requirepass", PASSWORD, *options)
    server.ask(KEYS)
    dump = server.dump()
    server.ask("SET later 1\nDEL text\n")
    server.restore(dump)
    assert server.ask(CONTENT) == EXPECTED
    with Redis(*kind) as new:
        new.serve(*options)
        new.restore(dump)
        assert new.ask(CONTENT) == EXPECTED


@pytest.mark.parametrize("word", ['"$SECRET"', '"$(cat "$HOME/password")"'])
def test_the_password_comes_from_a_shell_command(server, word):
    server.env = {"SECRET": PASSWORD}
    server.file("password", PASSWORD)
    script = f"exec {server.name}-server {' '.join(server.address)} \\\n --requirepass {word};"
    server.container.args[:] = ["sh", "-ec", script]
    server.start()
    server.ask("SET found 1\n")
    assert b"found" in server.dump()


def test_the_password_comes_from_an_included_configuration(server):
    included = server.file("secret", f"  requirepass {json.dumps(PASSWORD, ensure_ascii=False)}")
    server.serve(server.file("main.conf", f"requirepass earlier\ninclude {included}\n# requirepass none"))
    server.ask("SET found 1\n")
    assert b"found" in server.dump()


def test_a_password_that_is_nowhere_to_find_is_asked_for(server):
    server.serve()
    server.ask("SET found 1\n")
    server.client("CONFIG", "SET", "requirepass", PASSWORD)
    assert "set REDIS_PASSWORD" in server.failure("dump")
    server.env = {"REDIS_PASSWORD_FILE": server.file("password", PASSWORD)}
    assert b"found" in server.dump()


def test_the_dump_of_an_earlier_command_loads_and_a_bad_one_changes_nothing(server):
    server.serve("--appendonly", "yes", "--repl-diskless-sync-delay", "0", "--requirepass", PASSWORD)
    server.ask(KEYS)
    dump = server.client("--rdb", "-").stdout
    assert "is no dump of Redis" in server.failure("load", b"OK\n")
    assert "damaged" in server.failure("load", dump[:-55])
    assert "damaged" in server.failure("load", dump.replace(b"text", b"next"))
    assert server.ask("CONFIG GET appendonly\nFLUSHALL\n") == b"appendonly\nyes\nOK\n"
    server.restore(dump)
    assert server.ask(CONTENT) == EXPECTED


def test_data_outside_the_volumes_are_dumped_with_a_warning_and_not_loaded(server, monkeypatch):
    server.serve()
    server.assert_needs_its_data_on_a_mount(monkeypatch)


def test_a_failed_save_does_not_pass_the_old_file_off_as_a_dump(server):
    server.serve("--save", "")
    server.ask("SAVE\n")
    server.folder.chmod(0o500)
    assert "could not save" in server.failure("dump")
