"""The steps of the month. Each types a recipe of the page, and checks what the page says of it."""

import time

from testbed.hook import Hook
from testbed.host import Host
from tests.e2e.month.images import IMAGES
from tests.e2e.month.play import Month
from tests.e2e.month.premises import DOMAIN, PAGE, SITE
from tests.e2e.month.visitors import Answer

_OLD_CUSTOMERS = 100


def first_deploy(month: Month) -> None:
    premises = month.premises
    month.serving = month.commit()
    premises.run("sh -e deploy.sh")
    month.assert_serving()
    month.visitors.start()
    assert b"font-family" in premises.browser.ask(SITE, "/static/site.css").body
    assert premises.browser.ask(SITE, "/add", {"text": "three short words", "count": "yes"}).status == 200
    premises.wait(lambda: premises.sql("SELECT 1 FROM notes_note WHERE words = 3"), "the worker's count")
    for kind, path, status in (("slow", "/report?seconds=1.5", 200), ("failed", "/report?parts=0", 500)):
        answer = premises.browser.ask(SITE, path)
        assert answer.status == status
        month.request_ids[kind] = answer.headers.get("x-request-id", "")


def release_with_migration(month: Month) -> None:
    migration = month.premises.git.work / "notes/migrations/0002_note_color.py"
    migration.write_text(
        "from django.db import migrations\n\n\n"
        "class Migration(migrations.Migration):\n"
        "    dependencies = [('notes', '0001_initial')]\n"
        "    operations = [migrations.RunSQL('ALTER TABLE notes_note ADD color text')]\n"
    )
    month.release()
    assert month.premises.sql("SELECT count(color) FROM notes_note") == ["0"]


def three_replicas(month: Month) -> None:
    premises = month.premises
    premises.follow("more-replicas")
    replicas = set()

    def have_all_answered() -> bool:
        replicas.add(premises.browser.ask(SITE).field("replica"))
        return len(replicas) == 3

    premises.wait(have_all_answered, "an answer of each replica")


def crashing_release(month: Month) -> None:
    _have_replicas(month)
    month.commit("crash")
    done = month.premises.attempt("sh -e deploy.sh")
    assert done.returncode == 1
    assert "whitenoise" in done.stdout + done.stderr
    month.assert_serving()
    month.premises.follow("a-bad-release")
    month.assert_serving()
    month.premises.git.git("revert", "--no-edit", "HEAD")
    month.premises.run("swarm-cli compose build --quiet")


def release_that_answers_500(month: Month) -> None:
    _have_replicas(month)
    month.commit("500")
    with month.announced(lambda answer: answer.status == 500):
        assert month.premises.attempt("sh -e deploy.sh").returncode == 1
    month.assert_serving()
    month.release()


def maintenance(month: Month) -> None:
    premises = month.premises
    office = premises.nodes[0]
    premises.reader.own_values["192.0.2.7"] = office.address
    with month.announced(month.is_maintenance_page):
        premises.follow("a-maintenance-page")
        assert all(month.is_maintenance_page(premises.browser.ask(SITE)) for _ in range(12))
        assert "retry-after" in premises.browser.ask(SITE).headers
        assert premises.browser_on(office).ask(SITE).status == 200
        assert "paused" in premises.run("swarm-cli status")
        premises.run("swarm-cli compose up -d --wait")
        assert month.is_maintenance_page(premises.browser.ask(SITE, "/static/site.css"))
        premises.follow("a-maintenance-page", 1)
    month.assert_serving()


def preview(month: Month) -> None:
    premises, site = month.premises, f"search.preview.{DOMAIN}"
    with premises.git:
        number = month.commit(branch="preview/search")
        premises.follow("a-preview-of-each-branch")
        premises.run("swarm-cli stack sync preview-search")
        answer = premises.browser.ask(site)
        assert (answer.field("release"), answer.field("notes")) == (number, 0)
        url = premises.browser.ask(site, "/add", {"text": "a trial", "file": b"a photo"}).field("url")
        assert premises.browser.ask(site, str(url)).body == b"a photo"
        assert "a trial" not in premises.rows()
        month.assert_serving()

        premises.git.delete_branch("preview/search")
        premises.run("swarm-cli stack sync preview")
        premises.wait(lambda: not _remains(month, "preview-search"), "the removal of the preview and its volumes")
        premises.run("swarm-cli stack unfollow preview")


def staging(month: Month) -> None:
    premises, site = month.premises, f"www.staging.{DOMAIN}"
    backed_up = list(month.visitors.writes)
    premises.run("swarm-cli backups run notes_pgdata notes_media")
    premises.reader.save(f"{PAGE}#staging-with-productions-data", "staging.env")
    month.commit()
    premises.follow("staging-with-productions-data", 1)
    assert month.missing(backed_up, "staging") == ([], [])
    assert premises.browser.ask(site, "/add", {"text": "a rehearsal"}).field("release") == month.releases
    assert "a rehearsal" not in premises.rows()
    month.assert_serving()
    premises.run("COMPOSE_ENV_FILES=staging.env swarm-cli compose down --volumes")


def one_table_back(month: Month) -> None:
    premises = month.premises
    old_customers = "FROM notes_customer WHERE name LIKE 'old %'"
    premises.sql(f"INSERT INTO notes_customer (name) SELECT 'old ' || generate_series(1, {_OLD_CUSTOMERS})")
    before = premises.sql(f"SELECT * {old_customers} ORDER BY id")
    premises.run("swarm-cli backups run notes_pgdata")
    premises.reader.own_values["--at 1d"] = time.strftime("--at %Y-%m-%dT%H:%M:%S", time.gmtime(time.time() + 1))
    premises.sql(f"DELETE {old_customers}")
    assert premises.browser.ask(SITE, "/sign-up", {"name": "after the backup"}).status == 200
    premises.follow("one-table-back")
    assert premises.sql(f"SELECT * {old_customers} ORDER BY id") == before
    assert premises.browser.ask(SITE, "/sign-up", {"name": "after the repair"}).status == 200


def new_password(month: Month) -> None:
    assert _takes_first_password(month)
    month.premises.follow("a-new-database-password")
    assert not _takes_first_password(month)


def newer_image(month: Month) -> None:
    premises = month.premises
    with Hook(premises.laptop) as hook:
        premises.run(f"swarm-cli alert channel add --kind webhook team {hook.url}")
        premises.registry.publish(IMAGES["nginx:1"].build("nginx:1", release=2))
        assert "newer" in premises.follow("a-newer-image")
        assert "nginx:1" in premises.run("swarm-cli status")
        premises.wait(lambda: "newer_image" in str(hook.messages), "the notice in the channel")
        premises.run("swarm-cli alert channel rm team")
    assert premises.inside("notes_nginx", "cat", "/etc/release") == "1\n"
    premises.follow("a-newer-image", 1)
    assert premises.inside("notes_nginx", "cat", "/etc/release") == "2\n"
    assert "nginx:1" not in premises.run("swarm-cli status")


def major_upgrade(month: Month) -> None:
    premises = month.premises
    with month.announced(month.is_maintenance_page):
        premises.follow("a-major-upgrade-of-postgresql")
    assert premises.sql("SHOW server_version")[0].startswith("17.")
    month.assert_serving()
    premises.run("swarm-cli status")


def machine_that_returns(month: Month) -> None:
    premises = month.premises
    node = _gather_data(month)
    with month.announced(_is_outage):
        node.power_off()
        _wait_until_down(month, node)
        premises.testbed.power_on(node)
        _wait_until_whole(month)


def yesterdays_requests(month: Month) -> None:
    premises = month.premises
    lines = premises.follow("yesterdays-requests").splitlines()
    for request_id in month.request_ids.values():
        assert request_id
        assert len([line for line in lines if request_id in line]) == 1
    premises.reader.own_values["REQUEST_ID"] = month.request_ids["failed"]
    assert "/report?parts=0" in premises.follow("yesterdays-requests", 1)


def dead_machine(month: Month) -> None:
    """Only writes that were acknowledged after the last backup began may be lost."""
    premises, visitors = month.premises, month.visitors
    node = _gather_data(month)
    backup_began_at = time.time()
    premises.run("swarm-cli backups run")
    month.let_visitors_come()
    premises.reader.own_values["--from-node n2"] = f"--from-node {node.name}"
    with month.announced(lambda answer: _is_outage(answer) or answer.status == 404):  # a download that was held
        node.destroy()
        _wait_until_down(month, node)
        at_risk = [write for write in visitors.writes if write.acknowledged_at > backup_began_at]
        visitors.writes = [write for write in visitors.writes if write.acknowledged_at <= backup_began_at]
        premises.follow("a-dead-machine")
        _wait_until_whole(month)
    rows, files = month.missing(at_risk)
    month.report.append(
        f"of {len(at_risk)} writes after the last backup, {len(rows)} rows and {len(files)} files were lost"
    )
    month.release()


def _have_replicas(month: Month) -> None:
    """Scale up unless that step has run: the page promises a fallback only with several replicas."""
    if len(month.premises.containers("notes_django")) == 1:
        three_replicas(month)


def _remains(month: Month, stack: str) -> list[str]:
    """Return the containers and volumes of a stack that the engines have."""
    listing = ["sh", "-c", "docker ps -a --format '{{.Names}}'; docker volume ls -q"]
    return [name for node in month.premises.nodes for name in node.run(listing).stdout.split() if stack in name]


def _takes_first_password(month: Month) -> bool:
    node, container = month.premises.containers("notes_postgres")[0]
    psql = ["docker", "exec", container, "psql", "postgresql://notes:first-password@postgres/notes", "-c", "SELECT 1"]
    done = node.run(psql, check=False)
    assert done.returncode == 0 or "password authentication failed" in done.stderr
    return done.returncode == 0


def _gather_data(month: Month) -> Host:
    """Have the database on the node with the uploads, which makes it the worst one to lose."""
    premises = month.premises
    node = premises.node_of("notes_nginx")
    if premises.node_of("notes_postgres") is not node:
        with month.announced(_is_outage):
            premises.run(f"swarm-cli volume move notes_pgdata {node.name}")
            _wait_until_whole(month)
    return node


def _is_outage(answer: Answer) -> bool:
    return answer.status == 0 or answer.status >= 500


def _wait_until_down(month: Month, node: Host) -> None:
    month.premises.swarm.wait_ready(len(month.premises.nodes) - 1, timeout_s=180)
    assert node.name in month.premises.attempt("swarm-cli status").stdout


def _wait_until_whole(month: Month) -> None:
    """Wait until all services run, and a row of visits to all of them has worked."""
    premises = month.premises

    def is_whole() -> bool:
        tasks = [task for task in premises.swarm.tasks("notes") if "nightly" not in str(task)]
        if any(task["status"]["state"] != "running" for task in tasks):
            return False
        visits = [("/static/site.css", None), ("/add", {"text": "a probe", "count": "yes"})] * 6
        return all(premises.browser.ask(SITE, path, form).status == 200 for path, form in visits)

    premises.wait(is_whole, "the site")


#: They follow the first deploy in this order. Each also works without the others.
STEPS = (
    release_with_migration,
    three_replicas,
    crashing_release,
    release_that_answers_500,
    maintenance,
    preview,
    one_table_back,
    new_password,
    staging,
    newer_image,
    major_upgrade,
    machine_that_returns,
    yesterdays_requests,
    dead_machine,
)
