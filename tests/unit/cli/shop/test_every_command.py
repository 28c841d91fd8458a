"""Every command of the CLI against the shop: healthy, after a failed deploy and with a node down."""

import re

import pytest
from swarm_api.kinds import USER

from tests.unit.cli.shop.advice import all_commands, faults_of, parse
from tests.unit.cli.shop.command_lines import LEFT_OUT, OF_ADMINS, OF_DEPLOYERS, REFUSED
from tests.unit.cli.shop.running import ADMIN, DEPLOYER, FAILED_DEPLOY, HEALTHY, NODE_DOWN

pytestmark = pytest.mark.long

LINES = [*OF_DEPLOYERS, *OF_ADMINS, *REFUSED]
_ONLY_WARNINGS = 6  # the addresses of these nodes differ from their records
_INTERNAL_ERROR = re.compile(r"\ba bug\b|Traceback|Unexpected \w+")
#: A command, a flag, or a clause that tells the user what to do.
_WAY_ON = re.compile(
    r"swarm-cli| --[a-z]|(?:[;:.,] | so )(?i:add|ask|bring|check|choose|copy|promote|remove|resume|stop|try|use|wait) "
)
_NO_SUCH_OBJECT = re.compile(r"There is no \w+ '")
#: The request was accepted, and what it began has failed.
_FAILED_LATER = re.compile(
    r"tasks of \w+ failed|update paused|The backup of \S+ on \w+ failed"
    r"|(its dependency \w+|which) has failed|the cluster keeps trying|Not converged"  # `compose` has no exit code 4
)


def test_every_command_has_its_place():
    tried = {parse(line.split(" && ")[-1]).name for line in LINES}
    left_out = [name for names in LEFT_OUT.values() for name in names]
    assert sorted([*tried, *left_out]) == sorted(all_commands()), "give each command a line in command_lines.py"


def fields(shop, situation, closed_port):
    cluster = shop.cluster
    return {
        "wait": "60" if situation == HEALTHY else "0.1",  # there, the wait may never end
        "closed": closed_port,
        "task": cluster.running("shop_web")[0].id,
        "image": cluster.nodes.engines.names[-1],
        "join_token": cluster.cluster.root_ca.limited_tokens[0].id,
        "token": cluster.get(USER, DEPLOYER).certificates[0].fingerprint[:12],
    }


@pytest.mark.parametrize("line", LINES)
@pytest.mark.parametrize("user", [ADMIN, DEPLOYER], ids=["admin", "deployer"])
@pytest.mark.parametrize(
    "situation",
    [HEALTHY, pytest.param(FAILED_DEPLOY, marks=pytest.mark.soak), pytest.param(NODE_DOWN, marks=pytest.mark.soak)],
)
@pytest.mark.rest
def test_a_command_works_or_is_refused_cleanly(shop_in, closed_port, situation, user, line):
    shop = shop_in(situation)
    *preparations, command = line.format(**fields(shop, situation, closed_port)).split(" && ")
    for preparation in preparations:
        shop.run(preparation)
    before = shop.state()
    done = shop.run(command, user)
    said = done.out + done.err
    after = shop.state()
    changed = sorted(key for key in before | after if before.get(key) != after.get(key))

    assert not _INTERNAL_ERROR.search(said), said
    assert "--help'." not in done.err, "the command line itself is wrong"
    assert list(faults_of(said, "shop" if user == DEPLOYER else "")) == [], said
    assert not re.search(r"volume restore [^']*shop_data FILE", said), "the recorded backup is the way"
    if user == DEPLOYER and "blog" not in line:
        assert "blog" not in said
    if line in OF_ADMINS and user == DEPLOYER:
        assert done.code == 1, said
    elif situation == HEALTHY and line in REFUSED:
        assert done.code in (1, 2), said
        assert user == DEPLOYER or REFUSED[line] in said, said
    elif situation == HEALTHY:
        assert done.code == (_ONLY_WARNINGS if line == "status" else 0), said
    error = done.err.partition("Error: ")[2]
    if command.startswith("down") and "is kept" in error:  # as in compose, the services go even if a volume cannot
        changed = [key for key in changed if key[0] == "volume" and key not in after]
    if error and done.code != 4:
        assert _WAY_ON.search(error) or _NO_SUCH_OBJECT.match(error), f"no way on: {error}"
        assert _FAILED_LATER.search(error) or changed == [], error
