"""The verdicts on backups that a manager of 0.3 does not send."""

from swarm_api.backups_pb2 import BackupStatus


def add_verdict(status: BackupStatus) -> None:
    """Fill in what that release showed."""
    series, verdict = status.series, status.verdict
    if series.records:
        status.last_good.CopyFrom(series.records[-1])
    errors = {"failed": series.last.error, "test failed": series.test.error, "cannot prune": series.prune_error}
    if series.restore.id and not series.restore.ended_s:
        verdict.state = "restoring"
    elif series.HasField("run"):
        verdict.state = "running" if series.run.attempts else "queued"
    elif failed := [state for state, why in errors.items() if why]:
        verdict.state = failed[0]
        verdict.reason = errors[failed[0]]
    else:
        verdict.state = "ok" if series.records else "scheduled"
