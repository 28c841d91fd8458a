"""What a restored cluster leaves to the original, which may still run.

A rehearsal is held back wherever a cluster acts on the world outside it:

    backup targets          are read-only, which `restic/process.py` enforces for each command
    the ACME CA, DNS hooks  `certificates/orders.py` has no agenda
    channels of alerts      `leader/alert_sender.py` has nothing due
    floating addresses      no node learns of them, so no hook runs
    followed repositories   `follows/attempts.py` has none active
    registries              `cluster/image_checks.py` asks none for newer images
    the log drain           no node learns of it
    tasks                   each node's firewall closes their way out, or they wait: the worker's `core/rehearsal.py`
    the original's nodes    are down from the start, so no traffic goes to them; `rpc/auth.py` refuses them
"""

from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.kinds import name_of
from swarm_api.naming import REHEARSAL_KEY, node_name
from swarm_api.node_pb2 import RestoreRequest
from swarm_api.objects_pb2 import Node, NodeDescription
from swarm_api.releases import Release

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

GO_LIVE = "once the original is off for good, 'swarm-cli cluster go-live' makes this the real cluster"
REHEARSAL = (
    "This cluster is a rehearsal, whose tasks reach nothing outside, and which writes to no backup target, orders no "
    f"certificate, sends no alert and holds no floating address: {GO_LIVE}."
)
OF_THE_ORIGINAL = "It belongs to the original cluster, and this is a rehearsal."
_CLOSES_SINCE = Release(0, 8)


def is_rehearsal(view: View) -> bool:
    """Say whether the cluster is only a trial of a restore."""
    return view.cluster is not None and view.cluster.HasField("rehearsal")


def is_of_original(view: View, node_id: str) -> bool:
    """Say whether this is a rehearsal, and the node one of the original cluster."""
    return view.cluster is not None and node_id in view.cluster.rehearsal.original_node_ids


def rehearsal_assignments(view: View) -> list[Assignment]:
    """Return what tells a node to keep its tasks in, if it has to."""
    return [Assignment(key=REHEARSAL_KEY, rehearsal=True)] if is_rehearsal(view) else []


def would_let_tasks_out(view: View, description: NodeDescription) -> bool:
    """Say whether this is a rehearsal, and the node of a release that does not keep its tasks in."""
    return is_rehearsal(view) and Release.of(description.raftswarm_version) < _CLOSES_SINCE


def about_living_original(manager: Node) -> str:
    """Explain why a restore has become a rehearsal."""
    return (
        f"The original cluster still runs: its manager {node_name(manager)} answers at {manager.manager_address}. So "
        f"this restore is a rehearsal; {GO_LIVE}."
    )


def restored_targets(before: View, request: RestoreRequest, source_id: str) -> list[BackupTarget]:
    """Return the targets of a restored cluster. `source_id` is the target that its state was written to, if known.

    A state from an address that it does not know came from a copy. The copy takes its target's place, and all other
    targets are only read.
    """
    targets = sorted(map(copy_of, before.backup_targets.values()), key=name_of)
    url = request.source.url.rstrip("/")
    source = next((target for target in targets if url and target.spec.url.rstrip("/") == url), None)
    is_copy = bool(url) and source is None
    if is_copy:
        source = _copied(targets, request, source_id)
    if source is not None and (is_copy or request.rehearsal):
        _use_source(source, request)
    for target in targets:
        target.read_only |= request.rehearsal or (is_copy and target is not source)
        target.ClearField("wanted_check")
        if target.read_only and not request.rehearsal:
            target.state.error = why_read_only(target)
    return targets


def target_warnings(before: View, targets: list[BackupTarget], *, rehearsal: bool) -> list[str]:
    """Say how the restored cluster's targets differ from the original's."""
    warnings = []
    for target in targets:
        former = before.backup_targets[target.id].spec.url
        if target.spec.url != former:
            warnings.append(f"The target {name_of(target)} is now {target.spec.url}; {former} is left alone.")
        if target.read_only and not rehearsal:
            warnings.append(why_read_only(target))
    return warnings


def why_read_only(target: BackupTarget) -> str:
    """Explain a read-only target of a cluster that is no rehearsal."""
    return (
        f"The target {name_of(target)} is only read, because the cluster was restored from a copy; if the original is "
        f"off for good, confirm the address with 'swarm-cli backups target update {name_of(target)} --url URL'."
    )


def _copied(targets: list[BackupTarget], request: RestoreRequest, source_id: str) -> BackupTarget | None:
    if source_id:
        return next((target for target in targets if target.id == source_id), None)
    opened = [target for target in targets if target.credentials.passphrase == request.source_credentials.passphrase]
    return opened[0] if len(opened) == 1 else None


def _use_source(target: BackupTarget, request: RestoreRequest) -> None:
    for field in ("url", "region", "ca_pem", "host_key"):
        setattr(target.spec, field, getattr(request.source, field))
    for field in ("access_key_id", "secret_access_key", "ssh_key"):
        setattr(target.credentials, field, getattr(request.source_credentials, field))
    target.state.repository_id = ""  # `restic copy` gives a repository another one
