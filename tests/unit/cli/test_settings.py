"""What the manager makes of settings that come from a form: pasted values, and changes of single fields."""

import io
from datetime import UTC, datetime, timedelta

import pytest
from swarm_api.alert_state_pb2 import AlertChannel
from swarm_api.ca_pb2 import CreateUserTokenResponse
from swarm_api.client.user_token import read_user_token
from swarm_api.kinds import BACKUP_TARGET, SECRET, USER
from swarm_api.registries_pb2 import CheckLoginRequest, CheckLoginResponse, ListLoginsResponse
from swarm_api.route_certificates_pb2 import AcmeConfig
from swarm_api.routing._acme_settings import with_kept
from swarm_api.security.identity import load_certificate
from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.errors import ManagerError, RefusedError
from swarm_manager.rpc import auth

from tests.unit.cli.test_builds import engines
from tests.unit.manager.in_process_manager import RULES
from tests.unit.served_cluster import in_background

__all__ = ["engines"]

HOST, LOGIN = "127.0.0.1:5000", "registry.127.0.0.1-5000"


@pytest.fixture
def call(cluster):
    def ask(rpc, caller=auth.LOCAL_ADMIN, **fields):
        (rule,) = (rule for path, rule in RULES.items() if path.endswith(f"/{rpc}"))
        request = rule.request_type(**fields).SerializeToString()
        return in_background(cluster.door.handle(caller, rule.path, request)).result(60)

    return ask


@pytest.fixture
def accounts(engines):
    """Gives the passwords that the fake registry accepts, by user."""
    passwords = {"ann": "hush", "bob": "hush", "cy": " spaced "}

    async def check(requests):
        request = CheckLoginRequest.FromString(await anext(requests))
        if passwords.get(request.login.username) != request.login.password:
            raise RefusedError("The login failed.")
        return CheckLoginResponse()

    engines.CheckLogin = check
    return passwords


def test_a_pasted_target_reads_like_a_clean_one(cluster, call):
    spec = {"annotations": {"name": " nas "}, "url": "\ufeffs3:http://127.0.0.1/b\r\n"}
    keys = {"passphrase": "correct horse", "access_key_id": "id", "secret_access_key": "sesame"}
    call("AddBackupTarget", spec=spec, credentials={field: f" {text}\r\n" for field, text in keys.items()})
    call("UpdateBackupTarget", spec=spec | {"region": "north\t"}, credentials={"secret_access_key": " "})
    stored = cluster.get(BACKUP_TARGET, "nas")
    assert (stored.spec.url, stored.spec.region) == ("s3:http://127.0.0.1/b", "north")
    assert {field: getattr(stored.credentials, field) for field in keys} == keys
    with pytest.raises(ManagerError, match="at most 3650 days"):
        call("UpdateBackupTarget", spec=spec | {"min_age_s": 2**32 - 1})


def test_a_channel_keeps_its_url_and_is_checked_with_it(cluster, call):
    url = "smtp://ann:hush@127.0.0.1"
    mail = {"name": "ops", "kind": AlertChannel.KIND_MAIL, "sender": "a@b.test", "recipients": ["c@b.test"]}
    with pytest.raises(ManagerError, match="There is no channel"):
        call("SetAlertChannel", channel=mail, keep_url=True)
    call("SetAlertChannel", channel=mail | {"url": f" {url}\r\n"})
    call("SetAlertChannel", channel=mail | {"recipients": [" d@b.test "]}, keep_url=True)
    with pytest.raises(ManagerError, match="must begin with https"):
        call("SetAlertChannel", channel={"name": "ops"}, keep_url=True)
    (stored,) = alerting_of(cluster.snapshot).channels
    assert (stored.url, stored.recipients) == (url, ["d@b.test"])


def test_a_login_keeps_what_a_change_does_not_name(cluster, swarm, call, accounts):
    call("SetLogin", host=f" https://{HOST}/v2/ ", username="ann ", password=" hush\r\n")
    assert swarm("secret", "update", LOGIN, "--label-add", "team=ops").code == 0
    call("SetLogin", host=HOST, username="bob")
    stored = cluster.get(SECRET, LOGIN)
    assert (stored.spec.data, stored.spec.annotations.labels["team"]) == (b"hush", "ops")
    assert [login.username for login in ListLoginsResponse.FromString(call("ListLogins")).logins] == ["bob"]

    call("SetLogin", host=HOST)
    accounts["bob"] = "changed"
    with pytest.raises(ManagerError, match="login failed"):
        call("SetLogin", host=HOST)
    assert cluster.get(SECRET, LOGIN) == stored
    call("SetLogin", host=HOST, username="cy", password=" spaced ")
    assert cluster.get(SECRET, LOGIN).spec.data == b" spaced "


@pytest.mark.parametrize(
    ("fields", "reason"),
    [({"host": ""}, "not a registry"), ({"namespace": "n" * 70}, "too long"), ({"password": " "}, "give both")],
)
def test_a_bad_login_is_explained(cluster, call, accounts, fields, reason):
    with pytest.raises(ManagerError, match=reason):
        call("SetLogin", **{"host": HOST, "username": "ann", "password": "hush"} | fields)
    assert not cluster.snapshot.secrets


def test_a_deployer_gets_nothing_of_the_clusters_login(cluster, swarm, call, accounts):
    assert swarm("user", "create", "dan", "--role", "deployer", "--namespace", "shop").code == 0
    dan = auth.Caller(auth.USER, "dan")
    call("SetLogin", host=HOST, username="ann", password="hush")
    assert not ListLoginsResponse.FromString(call("ListLogins", dan)).logins
    with pytest.raises(ManagerError, match="may not"):
        call("SetLogin", dan, host=HOST)
    with pytest.raises(ManagerError, match="give both"):
        call("SetLogin", dan, host=HOST, namespace="shop")
    accounts["dan"] = "own"
    call("SetLogin", dan, host=HOST, namespace="shop", username="dan", password="own")
    call("SetLogin", dan, host=HOST, namespace="shop")
    assert cluster.get(SECRET, f"shop_{LOGIN}").spec.data == b"own"


def test_a_login_replaces_the_one_before_and_acme_needs_consent(swarm, accounts, monkeypatch):
    for user in ("ann", "bob"):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"hush")))
        assert swarm("registry", "login", "-u", user, "--password-stdin", HOST).code == 0
    assert "bob" in swarm("registry", "ls").out
    assert "registry login" in swarm("secret", "ls").out
    assert swarm("registry", "logout", HOST).code == 0
    assert "add --accept-terms" in swarm("route", "acme", "--ca", "https://127.0.0.1:0/dir").err
    assert swarm("route", "acme", "--accept-terms").code == 2


def test_another_ca_keeps_all_but_the_trust_in_the_former():
    stored = AcmeConfig(directory="one", email="a@b.test", ca_pem="root", private_names=True, wildcards=["*.b.test"])
    keep = ["email", "ca_pem", "private_names", "wildcards"]
    assert with_kept(AcmeConfig(directory="one"), stored, keep) == stored
    assert with_kept(AcmeConfig(), stored, [*keep, "directory"]) == stored
    other = AcmeConfig(directory="two", email="a@b.test", wildcards=["*.b.test"])
    assert with_kept(AcmeConfig(directory="two"), stored, keep) == other


def test_a_token_lasts_as_long_as_one_of_the_command_line(cluster, swarm, call):
    assert swarm("user", "create", "ci", "--role", "viewer").code == 0
    made = CreateUserTokenResponse.FromString(call("CreateUserToken", user="ci", description=" build\r\n")).token
    for token in (made, swarm("token", "create", "--user", "ci", "--name", "build").out):
        ends = load_certificate(read_user_token(token)[2]).not_valid_after_utc
        assert round((ends - datetime.now(UTC)) / timedelta(days=1)) == 90
    assert [record.name for record in cluster.get(USER, "ci").certificates] == ["token build"] * 2
    with pytest.raises(ManagerError, match="may not"):
        call("CreateUserToken", auth.Caller(auth.USER, "ci"))
