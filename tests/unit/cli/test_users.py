"""Users, groups, roles, and what one may do."""

import json
import shlex
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
from swarm_api.client import Client
from swarm_api.client.access import context
from swarm_api.client.user_token import read_user_token
from swarm_api.kinds import USER
from swarm_api.security.identity import ROLE_SERVER, new_key_and_csr, utc_now
from swarm_cli.local.contexts import store
from swarm_manager.ca.pki import issue_from_csr
from swarm_manager.ca.trust import TrustSource
from swarm_manager.rpc.auth import Authenticator
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.leadership import StoreLeadership

from tests.ports import free_port
from tests.unit.cli.conftest import Run
from tests.unit.manager.in_process_manager import CA
from tests.unit.served_cluster import ServedCluster, Server

pytestmark = pytest.mark.long


@pytest.fixture
def port(cluster: ServedCluster) -> Iterator[str]:
    """The address at which the cluster's manager serves holders of certificates."""
    key, csr = new_key_and_csr()
    own = issue_from_csr(CA, csr, node_id="n1", role=ROLE_SERVER, cluster_id="cluster", now=utc_now())
    tls = grpc.ssl_server_credentials([(key, own)], CA.certificate_pem, require_client_auth=True)
    trust = TrustSource(lambda: cluster.cluster, CA.certificate_pem)
    address = f"127.0.0.1:{free_port()}"
    authenticate = Authenticator(cluster, trust, Freshness(cluster, StoreLeadership(cluster)))
    server = Server(cluster, address, tls, authenticate)
    yield address
    server.stop()


def test_users_groups_and_roles_from_creation_to_removal(cluster: ServedCluster, swarm: Run) -> None:
    for line in (
        "role create restarter --allow get,update~service~web-*",
        "group create web --role restarter --namespace shop",
        "user create alice --role admin",
        "user create bob --role deployer --namespace shop --namespace blog --group web",
        "user update bob --role-add viewer --role-rm deployer --namespace blog",
        "user update alice --disable",
    ):
        done = swarm(*(word.replace("~", " ") for word in line.split()))
        assert (done.code, done.err) == (0, "")
    assert swarm("user", "ls").out.splitlines() == [
        "NAME    ROLES                              GROUPS   STATUS",
        "alice   admin                                       Disabled",
        "bob     deployer in shop, viewer in blog   web      Active",
    ]
    assert "restarter   get,update service web-*" in swarm("role", "ls").out
    assert "web    restarter in shop" in swarm("group", "ls").out
    assert swarm("group", "rm", "web").err == "Error: The group web is in use by bob; take it from them first.\n"
    for line in ("user update bob --group-rm web", "group rm web", "role rm restarter", "user rm alice"):
        assert swarm(*line.split()).code == 0, line
    assert cluster.get(USER, "bob").spec.groups == []


def test_what_is_wrong_is_said_in_the_users_words(cluster: ServedCluster, swarm: Run) -> None:
    swarm("user", "create", "bob", "--role", "viewer")
    for line, code, why in (
        ("user create eve --role deploier", 1, "There is no role 'deploier'; 'swarm-cli role ls' lists the roles."),
        ("user update bob --role-rm admin", 1, "bob does not have the role admin."),
        ("user update bob --group-add all", 1, "There is no group 'all'; 'swarm-cli group ls' lists the groups."),
        ("user create bob", 1, "A user named bob exists already; choose another name or remove it first."),
        ("user rm bob", 1, "User bob is the last one, and a cluster needs one; disable it with 'swarm-cli user update"),
        ("role rm admin", 1, "Every cluster has the role admin, and it does not change; create a role of another name"),
        ("role create r --allow delete~service", 2, "'delete' is not a verb; use get, create, update, remove, use"),
        ("auth can-i update", 2, "give a verb and a kind, such as 'update service', or --list"),
        (
            "auth can-i delete service",
            2,
            "'delete' is not a verb; use get, create, update, remove, use, exec, or * for all.",
        ),
    ):
        done = swarm(*(word.replace("~", " ") for word in line.split()))
        assert done.code == code, done
        assert why in done.err


def test_who_one_is_and_what_one_may_do(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("auth", "whoami").out == "User   root on a manager, who may do everything\n"
    assert (swarm("auth", "can-i", "remove", "ca").code, swarm("auth", "can-i", "--list").code) == (0, 0)
    swarm("user", "create", "bob", "--role", "deployer", "--namespace", "shop")
    allowed = swarm("auth", "can-i", "--user", "bob", "update", "service", "shop_web")
    assert (allowed.code, allowed.out) == (0, "yes\n")
    denied = swarm("auth", "can-i", "--user", "bob", "update", "service", "blog_web")
    assert denied.code == 1
    assert denied.out.startswith(
        "no: user bob may not update service blog_web: it needs the permission 'update service'"
    )
    assert json.loads(swarm("auth", "can-i", "--user", "bob", "get", "node", "--format", "json").out)["allowed"]
    assert [line.split() for line in swarm("auth", "can-i", "--user", "bob", "--list").out.splitlines()] == [
        ["NAMESPACE", "VERBS", "KINDS", "NAMES"],
        ["shop", "get", "service,task,log,stack,network,secret,config,volume,node,cluster", "*"],
        ["shop", "*", "service,task,log,stack,network,secret,config,volume", "*"],
    ]


def test_a_token_is_its_user_until_it_is_revoked(
    cluster: ServedCluster, swarm: Run, port: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    swarm("user", "create", "ci", "--role", "deployer", "--namespace", "shop")
    assert "valid for some time" in swarm("token", "create", "--user", "ci", "--for", "0s").err
    token = swarm("token", "create", "--user", "ci", "--for", "1d", "--name", "deploys").out.strip()
    assert b"PRIVATE" not in cluster.get(USER, "ci").SerializeToString()
    (_, shown) = swarm("token", "ls").out.splitlines()
    assert shown.split()[1:4] == ["ci", "token", "deploys"]

    def as_ci(*arguments: str, value: str = token) -> tuple[int, str]:
        with monkeypatch.context() as patched:
            patched.setenv("SWARM_TOKEN", value)
            done = swarm("--manager", port, *arguments)
        return done.code, done.out or done.err

    assert as_ci("auth", "whoami") == (0, "User     ci\nGroups   none\nRoles    deployer in shop\n")
    swarm("service", "create", "--detach", "--name", "shop_first", "app:1")  # so that the namespace has the image
    assert as_ci("service", "create", "--detach", "--name", "shop_web", "app:1")[0] == 0
    assert "User ci may not create service web" in as_ci("service", "create", "--detach", "--name", "web", "app:1")[1]
    assert as_ci("service", "ps", "shop_web")[0] == 0
    assert "is damaged or cut off" in as_ci("auth", "whoami", value=token[:-9])[1]
    assert swarm("token", "rm", shown.split()[0]).code == 0
    assert "was revoked" in as_ci("auth", "whoami")[1]
    assert "'swarm-cli token create --user ci'" in as_ci("auth", "whoami")[1]


def test_a_context_of_a_user_ends_with_the_user(cluster: ServedCluster, swarm: Run, port: str) -> None:
    swarm("user", "create", "alice", "--role", "admin")
    swarm("user", "create", "bob", "--role", "viewer")
    assert "There is no user 'bbo'" in swarm("context", "create", "laptop", "--user", "bbo").err
    assert swarm("context", "create", "laptop", "--user", "bob").code == 0

    def as_bob(*arguments: str) -> str:
        done = swarm("--manager", port, "--context", "laptop", *arguments)
        return done.out or done.err

    assert as_bob("auth", "whoami").startswith("User     bob")
    assert "User bob may not get user" in as_bob("user", "ls")
    swarm("user", "update", "bob", "--disable")
    assert "is disabled" in as_bob("node", "ls")
    swarm("user", "update", "bob", "--enable")
    assert "n1" in as_bob("node", "ls")
    swarm("user", "rm", "bob")
    assert "There is no user 'bob'" in as_bob("node", "ls")


def test_the_documented_commands_do_what_they_say(
    cluster: ServedCluster, swarm: Run, port: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Every command in docs/secure/users.md, in order."""
    monkeypatch.chdir(tmp_path)
    swarm("user", "create", "admin", "--role", "admin")  # `init` does this
    blocks = (Path(__file__).parents[3] / "docs/secure/users.md").read_text().split("```")[1::2]
    lines = [shlex.split(line)[1:] for block in blocks for line in block.strip().splitlines()]
    assert len(lines) > 20
    for words in lines:
        done = swarm("--manager", port, *words) if "--context" in words else swarm(*words)
        assert (done.code, done.err) == (0, ""), words
    assert [user.spec.annotations.name for user in cluster.snapshot.users.values() if user.spec.disabled] == []


def test_roles_are_held_in_namespaces_not_for_labels(cluster: ServedCluster, swarm: Run) -> None:
    """Who creates an object chooses its labels."""
    done = swarm("user", "create", "bob", "--role", "deployer", "--namespace", "team=shop")
    assert "'team=shop' is a label, but a namespace is a prefix of names" in done.err
    done = swarm("cluster", "update", "--policy", "restricted", "--namespace", "team=shop")
    assert "'team=shop' is a label" in done.err


def test_a_namespace_without_a_role_is_refused(cluster: ServedCluster, swarm: Run) -> None:
    for line in ("user create bob", "user update bob", "group create web", "group update web"):
        assert "name a role, too" in swarm(*line.split(), "--namespace", "shop").err


def test_a_role_without_a_permission_is_refused(cluster: ServedCluster, swarm: Run) -> None:
    assert "needs a permission, such as" in swarm("role", "create", "idle").err
    assert swarm("role", "create", "reader", "--allow", "get service").code == 0
    assert "needs a permission" in swarm("role", "update", "reader", "--allow-rm", "get service").err


def test_a_role_has_each_permission_once(cluster: ServedCluster, swarm: Run) -> None:
    swarm("role", "create", "reader", "--allow", "get service")
    swarm("role", "update", "reader", "--allow-add", "get service")
    assert swarm("role", "ls").out.splitlines()[-1].split(maxsplit=1) == ["reader", "get service"]


def test_auditors_and_backup_jobs_need_no_other_permission(
    cluster: ServedCluster, swarm: Run, port: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    swarm("role", "create", "auditor", "--allow", "get audit,backup")
    swarm("user", "create", "ann", "--role", "auditor")
    monkeypatch.setenv("SWARM_TOKEN", swarm("token", "create", "--user", "ann").out.strip())
    done = swarm("--manager", port, "audit", "ls", "--kind", "role")
    assert (done.code, "create role auditor" in done.out) == (0, True), done.err
    monkeypatch.setenv("RAFTSWARM_BACKUP_PASSPHRASE", "correct horse battery")
    done = swarm("--manager", port, "backup", str(tmp_path / "backup"))
    assert done.code == 0, done.err


def test_the_role_of_the_page_is_enough_to_restart_a_service(
    cluster: ServedCluster, swarm: Run, port: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    page = (Path(__file__).parents[3] / "docs/secure/users.md").read_text()
    (command,) = (line for line in page.splitlines() if line.startswith("swarm-cli role create restarter"))
    assert swarm(*shlex.split(command)[1:]).code == 0
    swarm("user", "create", "carol", "--role", "restarter")
    swarm("service", "create", "-d", "--name", "web-1", "nginx")
    monkeypatch.setenv("SWARM_TOKEN", swarm("token", "create", "--user", "carol").out.strip())
    done = swarm("--manager", port, "service", "update", "--force", "web-1")
    assert done.code == 0, done.err


def test_a_token_and_a_context_work_where_the_context_that_made_them_does(swarm, port):
    swarm("user", "create", "ann", "--role", "admin")
    swarm("context", "create", "inside", "--user", "ann")
    inside = context("inside")
    store(context("outside"), [port], inside.credentials())
    token = swarm("-c", "outside", "token", "create").out
    assert read_user_token(token)[0] == [port, *inside.managers]
    with Client.connect(token=token) as client:
        assert client.access().user == "ann"
    swarm("-c", "outside", "context", "create", "second")
    assert context("second").managers == (port, *inside.managers)


def test_a_token_begins_with_neither_a_socket_nor_a_tunnel(swarm, port):
    swarm("user", "create", "ann", "--role", "admin")
    swarm("context", "create", "inside", "--user", "ann")
    advertised = list(context("inside").managers)
    assert read_user_token(swarm("token", "create", "--user", "ann").out)[0] == advertised
    assert read_user_token(swarm("-c", "inside", "--manager", port, "token", "create").out)[0] == [*advertised, port]
