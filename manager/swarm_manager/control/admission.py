"""The one admission for every way in: stacks, services, one-off tasks and containers.

It judges the changes that a handler has decided, not its request, and `writes.decide_and_check` calls it for every
write and dry run.  So a new RPC has all guards without asking for them.  A handler only adds what the changes cannot
tell, in `ChangeSetBuilder.mounts`: what the nodes answered, and whether the user consents.
"""

from google.protobuf.message import Message

from swarm_manager.control import label_reach, mounts
from swarm_manager.control.checks import (
    address_checks,
    autoscale_checks,
    file_server_checks,
    follow_checks,
    guard_checks,
    login_checks,
    node_budget_checks,
    note_checks,
    protection_checks,
    quota_checks,
    reach_checks,
    replica_checks,
    rollback_checks,
    route_checks,
    sharing_checks,
    value_checks,
)
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.change_sets import ChangeSetBuilder


def admit(view: View, changes: ChangeSetBuilder, reply: Message) -> None:
    """Record the places of folders and add warnings to the reply, or raise ManagerError to refuse the write."""
    quota_checks.review(view, changes, reply)  # first, because the others take longer for a huge request
    value_checks.review(view, changes)
    login_checks.review(view, changes)
    note_checks.review(view, changes)
    file_server_checks.review(view, changes)
    sharing_checks.review(view, changes, reply)  # before the folders get their places
    mounts.review(view, changes, reply)
    autoscale_checks.review(view, changes, reply)
    address_checks.review(view, changes, reply)
    reach_checks.review(view, changes, reply)
    label_reach.review(view, changes, reply)
    route_checks.review(view, changes, reply)
    guard_checks.review(view, changes.change_set, reply)
    replica_checks.review(view, changes.change_set, reply)
    rollback_checks.review(view, changes, reply)
    protection_checks.review(view, changes.change_set, reply)
    node_budget_checks.review(view, changes)
    follow_checks.review(view, changes, reply)
