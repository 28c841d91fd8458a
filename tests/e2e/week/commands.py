"""The steps in which the operator gives commands."""

import re
import shlex
import time
from dataclasses import replace

from tests.e2e.week.judge import DATA, DATABASE
from tests.e2e.week.play import Week
from tests.e2e.week.premises import RECEIPTS
from tests.e2e.week.shop import CRASHING, GOOD, UNMIGRATED, login

# -- releases


def release(week: Week) -> None:
    setup = week.shop.next_release(GOOD)
    week.shop.up(setup)
    week.shop.note_deployed(setup)


def release_that_crashes(week: Week) -> None:
    _fail_to_deploy(week, CRASHING)


def release_whose_migration_fails(week: Week) -> None:
    _fail_to_deploy(week, UNMIGRATED)


def _fail_to_deploy(week: Week, kind: str) -> None:
    shop = week.shop
    done = shop.up(shop.next_release(kind), check=False)
    assert done.returncode == 1, f"'up' of a {kind} release exited with {done.returncode}"
    shop.note_failed(done.stderr.splitlines()[-1])


def release_and_roll_back_the_stack(week: Week) -> None:
    before = week.shop.last_deployed()
    release(week)
    week.shop.cli("stack", "rollback", "shop")
    week.shop.note_deployed(before)


def release_and_roll_back_web(week: Week) -> None:
    before = week.shop.live
    release(week)
    week.shop.cli("service", "rollback", "shop_web")
    week.shop.note_live(before)
    week.judge.eventually(week.judge.web_is_whole)
    week.shop.up(before)  # the rollback has pinned web to its old key, which `secret update` would leave alone
    week.shop.note_deployed(before)


# -- after a failed deploy


def follow_the_advice(week: Week) -> None:
    """Run the first command in the error of `up` that does more than show something."""
    advised = map(shlex.split, re.findall(r"'swarm-cli ([^']+)'", week.shop.error))
    changes = [words for words in advised if not {"ps", "logs"}.intersection(words)]
    assert changes, f"no advice in: {week.shop.error}"
    week.shop.cli(*changes[0])
    week.shop.note_deployed(week.shop.last_deployed())


def roll_back_the_stack(week: Week) -> None:
    week.shop.cli("stack", "rollback", "shop")
    week.shop.note_deployed(week.shop.last_deployed())


def roll_back_the_migration(week: Week) -> None:
    """The old migration succeeds, which says nothing of the new release."""
    week.shop.cli("service", "rollback", "shop_migrate")


def roll_back_web(week: Week) -> None:
    week.shop.cli("service", "rollback", "shop_web")
    week.shop.is_web_held_up = False


def insist(week: Week) -> None:
    """Try to push the failed release through. The cluster may refuse, and must not report success."""
    words = week.chance.choice([("resume",), ("update", "--force")])
    done = week.shop.cli("service", *words, "--timeout", "10", "shop_web", check=False)
    assert done.returncode != 0, f"{words} reported success"


def force_the_report(week: Week) -> None:
    week.shop.cli("service", "update", "--force", "--timeout", "10", "shop_report", check=False)


# -- everyday work


def scale(week: Week) -> None:
    for replicas in (week.chance.choice([1, 3]), 2):
        week.shop.cli("scale", f"web={replicas}")
        week.shop.note_live(replace(week.shop.live, replicas=replicas))
        week.judge.eventually(week.judge.web_is_whole)


def restart(week: Week) -> None:
    before = {container.task_id for container in week.premises.ready("web")}
    week.shop.cli("restart", "web")
    after = {container.task_id for container in week.premises.ready("web")}
    assert len(after - before) == len(before), "'restart' returned before it had replaced all tasks"


def run_a_report(week: Week) -> None:
    owed = week.judge.owed(DATABASE)
    said = week.shop.cli("run", "--rm", "shop_web", "python3", "shop.py", "report").stdout
    assert len(owed) <= int(said.split()[-1]) <= len(week.judge.stored(DATABASE)), said


def change_secrets(week: Week) -> None:
    shop = week.shop
    setup = replace(shop.live, signing_key=shop.unique("key"), password=shop.unique("password"))
    file = week.premises.folder / "secret"
    for name, value in {"shop_signing_key": setup.signing_key, "shop_staff": login(setup.password)}.items():
        file.write_text(value)
        shop.cli("secret", "update", name, file)
    shop.note_rotated(setup)


def drain_and_rebalance(week: Week) -> None:
    """Drain the database's node. If that has the folder too, its service waits until the node is active again."""
    premises = week.premises
    host = premises.only("db").host
    week.shop.cli("node", "drain", "--move-volumes", host.name)

    def has_moved() -> None:
        week.judge.web_is_whole()
        hosts = {container.host for container in (premises.only("db"), *premises.ready("web"))}
        assert host not in hosts, f"{host.name} is drained and still has tasks"

    week.judge.eventually(has_moved)
    week.shop.cli("node", "activate", host.name)
    week.shop.cli("service", "rebalance", "shop_web", check=not week.shop.is_web_held_up)


# -- backups


def back_up(week: Week, names: tuple[str, ...] = DATA) -> None:
    owed = {name: week.judge.owed(name) for name in names}
    week.shop.cli("backups", "run", *names)
    for name in names:
        week.judge.backup_has(name, owed[name])


def restore_the_database(week: Week) -> None:
    _lose_and_restore(week, DATABASE, "db", "psql -c 'delete from orders'")


def restore_the_folder(week: Week) -> None:
    _lose_and_restore(week, RECEIPTS, "receipts", "rm -f /receipts/[0-7]*")


def _lose_and_restore(week: Week, name: str, service: str, mistake: str) -> None:
    began = time.time()
    back_up(week, (name,))
    week.premises.only(service).run("sh", "-c", mistake)
    week.shop.cli("backups", "restore", "--yes", name)
    week.judge.note_restore((name,), began)
