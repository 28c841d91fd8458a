"""The step in which a plain twin of the shop follows a git repository."""

from testbed import committed_shop
from testbed.git_server import GitServer
from tests.e2e.week.play import Week

_STACK, _SECRET = "followed", "followed_deploy_key"


def push_to_a_followed_twin(week: Week) -> None:
    """Push a good commit, a broken one and its correction. The last good one must take orders after each."""
    premises, cli = week.premises, week.shop.cli
    with GitServer(premises.folder / week.shop.unique("git"), premises.outside) as server:
        server.commit(committed_shop.files(1), "Open the shop")
        cli("secret", "create", _SECRET, server.folder / "deploy_key")
        login = ("--secret", _SECRET, "--host-key", server.host_key)
        cli("stack", "follow", _STACK, server.ssh_url, *login, *committed_shop.VARIABLES)
        _wait_for_orders(week, 1)

        flaw = week.chance.choice(committed_shop.FLAWS)
        server.commit(committed_shop.files(2, flaw), "Add coupons")
        assert cli("stack", "sync", _STACK, check=False).returncode == 1, f"a commit that {flaw} has passed"
        _wait_for_orders(week, 1)

        server.commit(committed_shop.files(3), "Mend the coupons")
        cli("stack", "sync", _STACK)
        _wait_for_orders(week, 3)
    cli("-p", _STACK, "down", "--volumes")
    cli("secret", "rm", _SECRET)


def _wait_for_orders(week: Week, version: int) -> None:
    def takes_orders() -> None:
        for node in week.premises.hosts:
            assert committed_shop.served_version(week.premises.outside, node, orders=True) == version

    week.judge.eventually(takes_orders)
