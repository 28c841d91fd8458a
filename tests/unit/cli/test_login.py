"""Passwords: who knows one gets a context for a day, and a stranger gets nothing, not even who exists."""

import contextlib
import io
import itertools
import json
import sys
from collections.abc import Callable, Iterator

import click
import grpc
import pytest
from swarm_api.client.access import context
from swarm_api.client.client import Client
from swarm_api.ids import base36
from swarm_api.kinds import USER
from swarm_api.security import password
from swarm_api.security.identity import ROLE_SERVER, ca_digest, identify, new_key_and_csr, utc_now
from swarm_cli.errors import InputError
from swarm_cli.local.password import read_password
from swarm_manager.ca.pki import issue_from_csr
from swarm_manager.ca.trust import TrustSource
from swarm_manager.rpc.auth import Authenticator
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.leadership import StoreLeadership

from tests.ports import free_port
from tests.unit.cli.conftest import Result, Run
from tests.unit.manager.in_process_manager import CA
from tests.unit.served_cluster import ServedCluster, Server

pytestmark = pytest.mark.long

SECRET = "correct horse battery"
DIGEST = base36(int.from_bytes(ca_digest(CA.certificate_pem), "big"), 50)
Typed = Callable[..., Result]


@contextlib.contextmanager
def reachable(cluster: ServedCluster, host: str = "127.0.0.1") -> Iterator[str]:
    """The address of the cluster's manager, for those whom it trusts now."""
    key, csr = new_key_and_csr()
    own = issue_from_csr(CA, csr, node_id="n1", role=ROLE_SERVER, cluster_id="cluster", now=utc_now())
    trust = TrustSource(lambda: cluster.cluster, CA.certificate_pem, lambda: cluster.snapshot.users)
    chain = [(key, own + CA.certificate_pem)]
    tls = grpc.ssl_server_credentials(chain, trust.current().roots, require_client_auth=True)
    address = f"{host}:{free_port()}"
    authenticate = Authenticator(cluster, trust, Freshness(cluster, StoreLeadership(cluster)))
    server = Server(cluster, address, tls, authenticate)
    yield address
    server.stop()


@pytest.fixture
def typed(swarm: Run, monkeypatch: pytest.MonkeyPatch) -> Typed:
    """A command line that reads this password from standard input."""

    def run(text: str, *arguments: str) -> Result:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode() + b"\n")))
        return swarm(*arguments, "--password-stdin")

    return run


@pytest.fixture
def port(cluster: ServedCluster, swarm: Run, typed: Typed) -> Iterator[str]:
    """Where strangers reach the manager, after ann got a password; bob has none."""
    assert swarm("user", "create", "ann", "--role", "viewer").code == 0
    assert swarm("user", "create", "bob", "--role", "admin").code == 0
    done = typed(SECRET, "user", "passwd", "ann")
    assert (done.code, done.out) == (0, "ann\n")
    with reachable(cluster) as address:
        yield address


def test_a_password_is_good_for_a_day_and_until_it_changes(
    cluster: ServedCluster, swarm: Run, typed: Typed, port: str
) -> None:
    done = typed(SECRET, "login", port, "--user", "ann", "--name", "work", "--ca-digest", DIGEST)
    assert (done.code, done.err) == (0, "")
    made = context("work").credentials()
    left = identify(made.certificate_pem, CA.certificate_pem).not_after - utc_now()
    assert 86_000 < left.total_seconds() <= 86_400
    at_work = ("--manager", port, "--context", "work")
    assert "ann" in swarm(*at_work, "auth", "whoami").out
    assert "may not create" in swarm(*at_work, "user", "create", "eve").err
    assert typed(SECRET, "login", port, "--name", "work").code == 0, "it knows the CA and the user by now"
    assert "login from 127.0.0.1" in swarm("token", "ls").out
    assert typed(f"{SECRET}!", "user", "passwd", "ann").code == 0
    assert "was revoked" in swarm(*at_work, "auth", "whoami").err
    assert typed(SECRET, "login", port, "--name", "work").code == 1
    assert typed(f"{SECRET}!", "login", port, "--name", "work").code == 0
    assert swarm(*at_work, "auth", "whoami").code == 0
    assert swarm("user", "passwd", "ann", "--remove").code == 0
    assert not cluster.get(USER, "ann").password_hash
    assert swarm(*at_work, "auth", "whoami").code == 1


def test_a_stranger_does_not_learn_who_exists(cluster: ServedCluster, swarm: Run, typed: Typed, port: str) -> None:
    swarm("user", "create", "carl")
    typed(SECRET, "user", "passwd", "carl")
    swarm("user", "update", "carl", "--disable")
    for user, text in (("ann", "wrong"), ("ann", "x" * 1000), ("bob", ""), ("carl", SECRET), ("no-one", SECRET)):
        done = typed(text or "bob", "login", port, "--user", user, "--ca-digest", DIGEST)
        expected = f"Error: The password is wrong, or {user} cannot log in with one.\n"
        assert (done.code, done.err) == (1, expected)
    assert not context("127.0.0.1").folder.exists()


def test_attempts_are_bounded_also_with_the_right_password(typed: Typed, port: str) -> None:
    attempt = ("login", port, "--ca-digest", DIGEST, "--user")
    for _ in range(5):
        assert "is wrong" in typed("guess", *attempt, "ann").err
    assert "too many attempts to log in as ann; try again in a minute" in typed(SECRET, *attempt, "ann").err
    assert "is wrong" in typed("guess", *attempt, "bob").err


def test_a_password_goes_only_to_the_cluster_it_is_for(typed: Typed, port: str) -> None:
    login = ("login", port, "--user", "ann")
    assert "is of another cluster" in typed(SECRET, *login, "--ca-digest", "0" * 50).err
    assert "Give --ca-digest" in typed(SECRET, *login).err
    unused = f"127.0.0.1:{free_port()}"
    assert "cannot be reached" in typed(SECRET, "login", unused, "--user", "ann", "--ca-digest", DIGEST).err


def test_strangers_get_no_connection_while_no_one_has_a_password(cluster: ServedCluster, typed: Typed) -> None:
    with reachable(cluster) as address:
        done = typed(SECRET, "login", address, "--user", "ann", "--ca-digest", DIGEST)
    assert "lets no one log in, because no user has a password" in done.err


def test_what_is_no_new_password_is_refused(swarm: Run, typed: Typed, port: str) -> None:
    assert "at least 12 characters" in typed("short", "user", "passwd", "ann").err
    assert "is empty" in typed("", "user", "passwd", "ann").err
    assert "too long" in typed("x" * 2000, "user", "passwd", "ann").err
    assert typed(SECRET, "user", "passwd", "ann", "--remove").code == 2
    assert "no user 'eve'" in typed(SECRET, "user", "passwd", "eve").err


@pytest.mark.parametrize("text", ["x" * 1025, "\udcff" * 12], ids=["too long", "not text"])
def test_a_password_that_could_not_be_used_is_refused_when_it_is_typed(
    text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True, raising=False)
    monkeypatch.setattr(click, "prompt", lambda *_, **__: text)
    with pytest.raises(InputError, match="too long"):
        read_password(from_stdin=False, is_new=True)


def test_no_one_sees_a_password_or_its_hash(cluster: ServedCluster, swarm: Run, typed: Typed, port: str) -> None:
    assert typed(SECRET, "login", port, "--user", "ann", "--ca-digest", DIGEST).code == 0
    typed("guess-of-a-stranger", "login", port, "--user", "ann", "--ca-digest", DIGEST)
    hashed = cluster.get(USER, "ann").password_hash
    assert password.matches(SECRET, hashed)
    shown = [swarm(*line.split()).out for line in (
        "user inspect ann", "user ls --format json", "audit export", "events --since 2020-01-01 --limit 6",
    )]  # fmt: skip
    with Client.connect() as client, contextlib.closing(client.watch(resume_from=1)) as watch:
        shown.append(str(list(itertools.islice(watch, 8))))
    assert all(shown)
    kept = cluster.snapshot
    requests = [one.SerializeToString() for one in kept.requests.values()]
    for text in (*shown, str(requests)):
        assert hashed not in text and "argon2" not in text and SECRET not in text and "guess-of-a" not in text
    login = next(record for record in map(json.loads, shown[2].splitlines()) if record["method"] == "Login")
    assert (login["user"], login["role"], login["objects"][0]["name"]) == ("ann", "guest", "ann")
