"""Keeps the images that no registry has in every backup target (`core/cluster/stored_images.py`)."""

import asyncio
import re
import time
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from swarm_api.backup_target_state_pb2 import BackupTarget, StoredImage
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images_pb2 import ListImagesRequest, NodeImages
from swarm_api.kinds import BACKUP_TARGET, NODE, SERVICE
from swarm_api.node_backups_pb2 import StoredSnapshot
from swarm_api.node_images_pb2 import ImageSnapshotRequest
from swarm_api.restic.errors import ResticError

from swarm_manager.core.backups.checks import CheckPlan, image_plan
from swarm_manager.core.cluster import stored_images as stored
from swarm_manager.core.cluster.image_copies import Listings, all_needs
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, NodeLine
from swarm_manager.errors import RefusedError, UnavailableError
from swarm_manager.leader.backup_job import Repositories
from swarm_manager.leader.jobs import Jobs, commit
from swarm_manager.pace import until_next
from swarm_manager.relay import image_sources as sources
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_INTERVAL_S = 60.0
_ATTEMPTS = 10  # nodes take a moment to find a new leader, and to report an id
_SNAPSHOT_ID = re.compile(r"[0-9a-f]{8,64}")  # it comes from a node, and becomes an argument of restic
_needed_names: Memo[frozenset[str]] = Memo()


@dataclass
class ImageStorer:
    """Stores, checks or deletes one image at a time in each target."""

    store: Store
    nodes: NodeCalls
    repositories: Repositories
    listings: Listings
    pause_s: float
    _holders: stored.Holders = field(default_factory=dict)
    _checked: dict[str, tuple[CheckPlan, int]] = field(default_factory=dict)  # by snapshot: see `_next_check`

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        subscription = self.store.subscribe(BACKUP_TARGET, SERVICE, NODE, inputs=lambda: _watched(self.store.snapshot))
        async with subscription as changes, asyncio.TaskGroup() as group:
            jobs: Jobs[str] = Jobs(group, changes.wake)
            while True:
                began = time.thread_time()
                await commit(self.store, term, self._review)
                work = {}
                for target in _writable(self.store.snapshot):
                    if image := stored.next_work(target, int(time.time())):
                        work[target.id] = partial(self._work, target, image, term)
                    elif image := self._unchecked(target):
                        work[target.id] = partial(self._check, target, image, term)
                jobs.keep(work)
                self._forget_deleted()
                await asyncio.sleep(max(self.pause_s, 10 * (time.thread_time() - began)))  # a pass reads all nodes
                await changes.wait(until_next(_INTERVAL_S))

    def _forget_deleted(self) -> None:
        kept = {image.snapshot_id for target in self.store.snapshot.backup_targets.values() for image in target.images}
        self._checked = {snapshot_id: check for snapshot_id, check in self._checked.items() if snapshot_id in kept}

    def _review(self, view: View, changes: ChangeSetBuilder) -> None:
        if not (targets := _writable(view)):
            return
        needs = all_needs(view)
        self._holders = stored.holders_of(view, needs, self.listings)
        for target in targets:
            changed = copy_of(target)
            del changed.images[:]
            changed.images.extend(stored.reviewed(target, needs, self._holders, int(time.time())))
            if changed != target:
                changes.update(changed)

    async def _work(self, target: BackupTarget, image: StoredImage, term: int) -> None:
        path, outcome = stored.repository_of(image.name), StoredImage()
        try:
            if image.snapshot_id:
                # With this mark, an image that is needed after all is stored again, however far its deletion got.
                marked = StoredImage(snapshot_id=image.snapshot_id, error="It is being deleted.")
                await commit(self.store, term, partial(_record, target.id, image, marked))
                await self.repositories.forget_snapshots(target, path, [image.snapshot_id])
            else:
                await self.repositories.ensure_repository(target, path)
                outcome.snapshot_id = await self._store_patiently(target, image)
        except (*sources.NODE_ERRORS, ResticError) as error:
            why = str(error)[:MAX_PROBLEM_LENGTH] or sources.NO_ANSWER
            outcome = StoredImage(snapshot_id=image.snapshot_id, error=why, failed_s=int(time.time()))
        await commit(self.store, term, partial(_record, target.id, image, outcome))

    def _unchecked(self, target: BackupTarget) -> StoredImage | None:
        for image in target.images:
            is_replaceable = image.snapshot_id and not image.error and self._holders.get(stored.key_of(image))
            if is_replaceable and self._checked.get(image.snapshot_id) != _next_check(target, image):
                return image
        return None

    async def _check(self, target: BackupTarget, image: StoredImage, term: int) -> None:
        """Have an image stored again that the target has lost."""
        plan, wanted_index = _next_check(target, image)
        found = await self.repositories.check_repository(target, stored.repository_of(image.name), plan)
        if image.snapshot_id in found.lost:
            outcome = StoredImage(error="It is missing or damaged in the target.", failed_s=int(time.time()))
            await commit(self.store, term, partial(_record, target.id, image, outcome))
        self._checked[image.snapshot_id] = plan, wanted_index

    async def _store_patiently(self, target: BackupTarget, image: StoredImage) -> str:
        for _ in range(_ATTEMPTS - 1):
            with suppress(UnavailableError):
                return await self._store(target, image)
            await asyncio.sleep(self.pause_s)
        return await self._store(target, image)

    async def _store(self, target: BackupTarget, image: StoredImage) -> str:
        holders = self._holders.get(stored.key_of(image))
        if not holders:
            raise UnavailableError("No node that is up has it; build or push it again.")
        node_id = sources.some_of(holders)[0]
        node = NodeLine(self.store.snapshot, self.nodes, node_id, sources.TARGET_TIMEOUT_S)
        if not image.id:  # with the containerd store a node finds the id when asked, and reports it with its list
            await sources.survey(self.nodes, [node_id], image.name)
            await node.ask("ListImages", ListImagesRequest(), NodeImages)
            raise UnavailableError("Nodes have different images of this name; push the right one.")
        repository = self.repositories.node_repository(target, stored.repository_of(image.name))
        request = ImageSnapshotRequest(name=image.name, id=image.id, repository=repository)
        snapshot = await node.ask("StoreImage", request, StoredSnapshot)
        if not _SNAPSHOT_ID.fullmatch(snapshot.id):
            raise RefusedError(f"Node {node.name} names no snapshot; read its log.")
        return snapshot.id


def _record(target_id: str, image: StoredImage, outcome: StoredImage, view: View, changes: ChangeSetBuilder) -> None:
    target = copy_of(view.backup_targets.get(target_id, BackupTarget()))
    for record in target.images:
        if stored.key_of(record) == stored.key_of(image) and record.snapshot_id == image.snapshot_id:
            record.snapshot_id, record.error, record.failed_s = outcome.snapshot_id, outcome.error, outcome.failed_s
            changes.update(target)


def _next_check(target: BackupTarget, image: StoredImage) -> tuple[CheckPlan, int]:
    """Return what changes when an image needs another check: each day, and when an admin asks for one."""
    return image_plan(image.snapshot_id, int(time.time())), target.wanted_check.index


def _writable(view: View) -> list[BackupTarget]:
    return [target for target in view.backup_targets.values() if not (target.read_only or target.is_unread)]


def _watched(view: View) -> tuple[object, ...]:
    if not view.backup_targets:
        return ()
    needs = all_needs(view)
    return view.backup_targets, view.nodes, _needed_names.get((needs,), lambda: frozenset(needs))
