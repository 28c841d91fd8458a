"""A year leaves the state and the manager's memory bounded, and all certificates valid.

The clock skips from one stop to the next, and the cluster runs for some seconds at each. Certificates are verified at
both ends of a skip, before anything can renew them.
"""

import asyncio
from datetime import UTC, datetime
from pprint import pformat

import pytest
from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store
from structlog.testing import capture_logs
from swarm_manager.core.invariants import index_drift, violations
from swarm_manager.relay.kept_logs import _MAX_OWNERS
from swarm_manager.store.change_sets import AUDIT_LINES, EVENTS, REMEMBERED_REQUESTS
from swarm_manager.store.event_log import RING_SIZE

from tests.year import census
from tests.year.clock import virtual_time
from tests.year.outside import Outside
from tests.year.story import Story

#: These fill slowly, up to a number. Everything else must be flat.
_BOUNDS = {
    "Snapshot.requests": REMEMBERED_REQUESTS,
    "Snapshot.request_order": REMEMBERED_REQUESTS,
    "Snapshot.audit": AUDIT_LINES,
    "Snapshot.events": EVENTS,
    "EventRing._batches": RING_SIZE,
    "_Owners.names": 3 * _MAX_OWNERS,
}


@pytest.mark.soak
@pytest.mark.timeout(600)  # it computes for half a minute, of which a busy machine makes several
def test_nothing_grows_or_expires_in_a_year_with_work_every_two_weeks(tmp_path):
    grown = _growth(_live_a_year(tmp_path, work_every_days=14, stop_every_hours=14 * 24))
    # So few days do not fill the histories of backups and alerts.
    assert grown.keys() <= {"backup_series bytes", "snapshots in the target", "alertings bytes"}, pformat(grown)


@pytest.mark.soak
@pytest.mark.timeout(7200)
def test_nothing_grows_or_expires_in_a_year_of_daily_work(tmp_path):
    grown = _growth(_live_a_year(tmp_path, work_every_days=1, stop_every_hours=6))
    assert not grown, pformat(grown)


def _live_a_year(folder, work_every_days, stop_every_hours):
    """Return the figures after each working day."""

    async def live(outside):
        async with asyncio.TaskGroup() as group:
            story = Story(folder, outside, group)
            await story.begin()
            samples = [sample async for sample in _year(story, work_every_days, stop_every_hours)]
            await _check_the_end(story, len(samples))
            story.end()
        return samples

    with virtual_time() as runner, Outside().in_place() as outside, capture_logs() as log:
        samples = runner.run(live(outside))
    assert [line for line in log if line["log_level"] == "error"] == []
    return samples


async def _year(story, work_every_days, stop_every_hours):
    loop = asyncio.get_running_loop()
    for hour in range(0, 366 * 24, stop_every_hours):
        _verify_certificates(story)
        loop.skip(max(0, hour * 3600 - loop.time()))
        _verify_certificates(story)
        await asyncio.sleep(4)
        if hour == 98 * 24:
            await story.replace_the_ca()
        if hour % (24 * work_every_days) == 0:
            await story.work(hour // 24)
            await asyncio.sleep(10)
            figures = census.of_state(story.manager.state) + census.of_memory(story.manager)
            figures["snapshots in the target"] = sum(map(len, story.outside.repositories.values()))
            yield figures


def _verify_certificates(story):
    cluster = story.manager.state.cluster
    for credentials in (story.deployer, *(node.identity.credentials for node in story.nodes.values())):
        certificate = x509.load_pem_x509_certificate(credentials.certificate_pem)
        for roots_pem in (cluster.root_ca.certificate_pem, credentials.ca_pem):
            _trusting(roots_pem).build_client_verifier().verify(certificate, [])
    for node in story.nodes.values():
        for shown in (item.certificate for item in node.assignments.values()):
            for host in shown.hosts:
                ca = cluster.route_ca if host.endswith(".localhost") else story.outside.ca
                certificate, *chain = x509.load_pem_x509_certificates(shown.pem)
                _trusting(ca.chain_pem).build_server_verifier(x509.DNSName(host)).verify(certificate, chain)


def _trusting(roots_pem):
    return PolicyBuilder().store(Store(x509.load_pem_x509_certificates(roots_pem))).time(datetime.now(UTC))


async def _check_the_end(story, working_days):
    """Check that the year had its work, and has kept what people need."""
    await asyncio.sleep(60)  # the last skip has made backups overdue, and their alerts take time to end
    state = story.manager.state
    assert violations(state) == index_drift(state) == []
    assert story.engines.calls["StoreImage"] >= working_days - 1
    assert story.engines.calls["StoreSnapshot"] >= 2 * (working_days - 1)
    for node in story.nodes.values():
        hosts = {host for item in node.assignments.values() for host in item.certificate.hosts}
        assert hosts == {"shop.example.com", "shop.localhost"}
    for series in state.backup_series.values():
        assert {record.snapshot_id for record in series.records} <= story.outside.repositories[
            series.spec.repository
        ].keys()
    assert not (await story.manager.ask("ListAlerts")).open
    await story.manager.ask("RollbackStack", id="shop")


def _growth(samples):
    """Return the course of each figure that passes its bound, or whose lowest value rises in the last quarter."""
    quarter = len(samples) // 4
    grown = {}
    for name in samples[-1]:
        values = [sample[name] for sample in samples]
        if name in _BOUNDS:
            has_grown = max(values) > _BOUNDS[name]
        else:
            has_grown = min(values[-quarter:]) > 1.05 * min(values[-2 * quarter : -quarter]) + 3
        if has_grown:
            grown[name] = values[:: len(values) // 8]
    return grown
