"""Finds the snapshots of a restic repository that cannot be restored, and deletes them on request.

Any failure but `Cause.DAMAGED` ends the inspection, and nothing is deleted on the word of a single look.
"""

from collections.abc import Awaitable, Callable, Collection
from functools import partial

from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import Restic

from swarm_manager.core.backups.checks import ALL_DATA, CheckPlan, Inspection


async def inspect(restic: Restic, listed: frozenset[str], plan: CheckPlan) -> Inspection:
    """Check a repository that lists these snapshots. A whole one is only read, and not even locked."""
    suspects = listed if plan.repair else listed & plan.snapshot_ids
    lost = plan.snapshot_ids - listed
    has_gaps = await _has_gaps(restic)
    if has_gaps:
        lost |= await _incomplete(restic, sorted(suspects))
        if plan.repair:
            await _delete(restic, lost & listed)
            listed -= lost
            has_gaps = False
    has_bad_data = plan.has_bad_data
    if plan.part and not has_gaps:
        has_bad_data = await _fails_twice(partial(_check, restic, f"--read-data-subset={plan.part}"))
    # With gaps restic's check fails anyway, and so says nothing of the other snapshots' data.
    if has_bad_data or (has_gaps and plan.part == ALL_DATA):
        lost |= plan.damaged
        for snapshot_id in suspects - lost - plan.judged:
            if await _fails_twice(partial(restic.read_through, snapshot_id)):
                lost |= {snapshot_id}
                has_bad_data = True
    if not plan.repair:
        return Inspection(lost, is_damaged=has_gaps or has_bad_data, has_bad_data=has_bad_data)
    if has_bad_data:
        await _delete(restic, lost & listed)
        await _check(restic, "--read-data")
    return Inspection(lost, is_repaired=True)


async def _has_gaps(restic: Restic) -> bool:
    """Say whether snapshots lack data. The index is corrected, or new backups would rely on files that are gone."""
    if await _passes(_check(restic)):
        return False
    await restic.unlock()
    await restic.run("rebuild-index")
    return not await _passes(_check(restic))


async def _incomplete(restic: Restic, ids: list[str]) -> set[str]:
    """Return the snapshots whose data the index lacks, by bisection. Adding up their sizes fails for just those."""
    if not ids or await _passes(restic.run("stats", "--no-lock", "--mode=raw-data", "--", *ids)):
        return set()
    if len(ids) == 1:
        return set(ids)
    middle = len(ids) // 2
    return await _incomplete(restic, ids[:middle]) | await _incomplete(restic, ids[middle:])


async def _delete(restic: Restic, ids: Collection[str]) -> None:
    """Delete snapshots that a second look finds damaged, too. A share that is away for a moment seems to lack files."""
    await restic.unlock()
    await restic.run("rebuild-index")
    for snapshot_id in sorted(ids):
        if not await _incomplete(restic, [snapshot_id]) and await _passes(restic.read_through(snapshot_id)):
            raise ResticError(Cause.READ_FAILED, f"snapshot {snapshot_id} seemed damaged, and is whole")
    await restic.forget(ids)
    try:
        await restic.run("prune", "--quiet", "--max-unused=0")  # a new backup would reuse bad data that stayed
    except ResticError as error:
        if error.cause is Cause.DAMAGED:
            await _refuse_broken_snapshots(restic)
        raise


async def _refuse_broken_snapshots(restic: Restic) -> None:
    files = (await restic.run("list", "--no-lock", "--quiet", "snapshots")).decode().split()
    readable = tuple(snapshot.id for snapshot in await restic.snapshots())
    if broken := [name for name in files if not name.startswith(readable)]:
        raise ResticError(Cause.BROKEN_SNAPSHOT, f"snapshots/{min(broken)}")


async def _check(restic: Restic, *options: str) -> None:
    await restic.run("check", "--no-lock", *options)


async def _fails_twice(read: Callable[[], Awaitable[object]]) -> bool:
    """Say whether data are bad. This is remembered, so bytes that changed on their way once must not count."""
    return not await _passes(read()) and not await _passes(read())


async def _passes(command: Awaitable[object]) -> bool:
    try:
        await command
    except ResticError as error:
        if error.cause is not Cause.DAMAGED:
            raise
        return False
    return True
