"""Keeps the records of containers' folders complete and bounded (`core/mounts/container_folders.py` makes them)."""

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.states import is_wanted

from swarm_manager.core.data.claims import (
    Claim,
    add_claim,
    drop_claims,
    has_claim,
    services_of,
)
from swarm_manager.core.data.copies import Copy, copy_on, holds_data
from swarm_manager.core.data.folders import is_tied
from swarm_manager.core.data.mounts import bound_paths, machine_paths
from swarm_manager.core.orchestrate.backed_up_folders import store_folder
from swarm_manager.core.orchestrate.found_data import has_started
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View

MAX_FORMER_USERS = 8  # of one copy. Names only matter for the choice among several copies
MAX_UNUSED_FOLDERS = 256  # a forgotten one is still found by its files, while its node is up


def adopt_folders(txn: PlanningTransaction, container: Service) -> None:
    """Record what a container writes without a record: it is older than 0.4, or its folder was given up."""
    paths = [path for path, writes in bound_paths(container.spec.task).items() if writes]
    if not paths or container.pending_delete or cluster_version(txn.cluster) < Release(0, 4):
        return
    tasks = txn.tasks_of_service(container.id).values()
    started = (task.node_id for task in tasks if is_wanted(task) and is_live(task) and has_started(task))
    node_id = next((node_id for node_id in started if not txn.node_is_gone(node_id)), None)
    if node_id is None:
        return
    claim = Claim(name_of(container))
    for path in paths:
        known = txn.named(VOLUME, path) or Volume()
        if any(has_claim(copy, claim) for copy in known.data):
            continue
        folder = copy_of(known)
        folder.spec.annotations.name, folder.of_containers = path, True
        copy = copy_on(folder, node_id)
        if copy is None:
            copy = folder.data.add(node_id=node_id, created_at=txn.now, state=Copy.STATE_PRESENT)
            copy.node_name = txn.name_of_node(node_id)
        add_claim(copy, claim)
        copy.only_found = False
        store_folder(txn, folder)


def release_folders(txn: PlanningTransaction, container: Service) -> None:
    """Forget what no one needs of a container that was deleted. The places of its folders outlive it."""
    paths = bound_paths(container.spec.task)
    if not paths or txn.named(SERVICE, name_of(container)) is not None:
        return
    claim = Claim(name_of(container))
    for known in filter(None, (txn.named(VOLUME, path) for path in paths)):
        folder = copy_of(known)
        for copy in [copy for copy in folder.data if has_claim(copy, claim)]:
            formers = sum(txn.named(SERVICE, name) is None for name in services_of(copy))
            is_unused = not container.run.number and not holds_data(copy)
            if is_unused or formers > MAX_FORMER_USERS or name_of(folder) in machine_paths(container.spec.task):
                drop_claims(folder, copy, lambda other: other == claim)
        if folder != known:
            store_folder(txn, folder)
    unused = [folder for folder in txn.volumes.values() if folder.of_containers and _may_be_forgotten(txn, folder)]
    unused.sort(key=lambda folder: (name_of(folder) in paths, folder.meta.version.index, folder.id))
    for folder in unused[:-MAX_UNUSED_FOLDERS]:
        txn.delete(VOLUME.number, folder.id)


def _may_be_forgotten(view: View, folder: Volume) -> bool:
    if folder.left_by or folder.stopped_for:
        return False
    if any(is_tied(copy) or view.node_is_gone(copy.node_id) for copy in folder.data):
        return False
    return not any(view.named(SERVICE, name) for copy in folder.data for name in services_of(copy))
