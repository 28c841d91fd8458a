"""Which time of a schedule comes next, each at most once, although the wall clock may be set.

Theory of operation
    The times of a schedule are used up in order, until `used_until`.  When the clock jumps forward, or no manager ran
    for a while, one run makes up for all times that were passed.  They are left out, and remembered as such: when the
    clock is set back among them, they come after all.  When it is set back among used times, the next one is the first
    that is not used.  So no time is used twice, and a clock that is set back delays the next run at most by as much.
"""

from datetime import tzinfo

from swarm_api.objects_pb2 import ScheduleStatus
from swarm_api.spec.crontab import Crontab, last_until, next_after

from swarm_manager.core.state.times import SECOND_NS, ns, timestamp


def next_unused_s(status: ScheduleStatus, table: Crontab, now_s: int, zone: tzinfo) -> int | None:
    """The next time that was not used yet, in Unix seconds; None when there is none."""
    used_until, left_out_after, left_out_before = _used_s(status)
    found = next_after(table, now_s, zone)
    if found is not None and found <= left_out_after < left_out_before:
        found = next_after(table, left_out_after, zone)
    if found is None or found > used_until or left_out_after < found < left_out_before:
        return found
    return next_after(table, used_until, zone)


def use_due_s(status: ScheduleStatus, table: Crontab, now_s: int, zone: tzinfo) -> int:
    """Use the times from `next_run_at` until now; the last of them is the one that counts."""
    first = ns(status.next_run_at) // SECOND_NS
    used_until, _, left_out_before = _used_s(status)
    last = last_until(table, now_s, first - 1, zone) or first
    if last > used_until:
        if last > first > used_until:
            status.left_out_after.CopyFrom(timestamp((first - 1) * SECOND_NS))
            status.left_out_before.CopyFrom(timestamp(last * SECOND_NS))
        status.used_until.CopyFrom(timestamp(last * SECOND_NS))
        return last
    last = last_until(table, min(now_s, left_out_before - 1), first - 1, zone) or first
    status.left_out_after.CopyFrom(timestamp(last * SECOND_NS))
    return last


def _used_s(status: ScheduleStatus) -> tuple[int, int, int]:
    return (
        ns(status.used_until) // SECOND_NS,
        ns(status.left_out_after) // SECOND_NS,
        ns(status.left_out_before) // SECOND_NS,
    )
