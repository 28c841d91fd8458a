"""One run: from one manager through the steps of a plan, with a whole cluster after each."""

import shutil
import time
from collections.abc import Sequence
from pathlib import Path

from testbed import faults
from testbed.cluster import Testbed
from testbed.releases import Build
from tests.nemesis.operating.plan import Procedure, Step
from tests.nemesis.operating.procedures import Operator
from tests.nemesis.operating.site import IMAGE, Site
from tests.nemesis.operating.writers import writing

HOSTS = 4  # three managers, and a worker that can replace one
LOGS = Path("/var/tmp/raftswarm-nemesis")


def play(bed: Testbed, steps: Sequence[Step], previous: Build | None = None) -> None:
    """Raise Violation if a promise is not kept. With `previous`, n1 and n3 have that release."""
    hosts = bed.renew(HOSTS, [IMAGE])
    for host in hosts:
        faults.make_syncs_stallable(host)
    if previous:
        for host in hosts[::2]:
            previous.install(host)
    site = Site(bed, hosts)
    try:
        with writing(hosts, site.ledger):
            _play(site, Operator(site), steps)
    except Exception as error:
        error.add_note(f"The hosts' logs are in {_keep_logs(site)}.")
        raise
    site.tell(f"{len(site.ledger.acknowledged)} writes, of which {len(site.ledger.excused)} might be lost as announced")


def _play(site: Site, operator: Operator, steps: Sequence[Step]) -> None:
    site.form()
    first_growth = next(step for step in steps if step.procedure == Procedure.GROW)
    for step in steps:
        operator.perform(step)
        site.wait_whole()
        if step is first_growth:
            site.add_global_service("late")  # a cluster that goes back to its first manager's state would stop it


def _keep_logs(site: Site) -> Path:
    folder = LOGS / f"{site.bed.layout.name}-{time.strftime('%H%M%S')}"
    for host in site.hosts:
        (folder / host.name).mkdir(parents=True)
        for log in (*host.folder.glob("raftswarm/log/*.log"), *host.folder.glob("*.log")):
            shutil.copy(log, folder / host.name)
    return folder
