"""Lets a slot's claim follow a folder that its user has copied to another node.

The copied files are older than the next container, so its node would report no write.
"""

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Volume

from swarm_manager.core.data.claims import Claim, add_claim, has_claim, services_of, slots_of
from swarm_manager.core.data.copies import Copy, copy_on
from swarm_manager.core.mounts.path_facts import PathFacts
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.state.snapshot import View


def tie_to_copied_files(
    view: View, service: Service, folder: Volume, old: Copy, facts: PathFacts, now: Timestamp
) -> None:
    """Give the slots of the old copy to the one node that the service may use and that has files, if there is one."""
    name, rules = name_of(service), NodeRules(service)
    taken = {copy.node_id for copy in folder.data if name in services_of(copy)}
    candidates = [node_id for node_id in facts.filled - taken if rules.admit(view.nodes[node_id])]
    is_placed = any(has_claim(copy, Claim(name)) for copy in folder.data)
    if len(candidates) != 1 or is_placed:
        return
    copy = copy_on(folder, candidates[0])
    if copy is None:
        copy = folder.data.add(node_id=candidates[0], created_at=now, state=Copy.STATE_PRESENT)
    copy.is_written = True
    for slot in sorted(slots_of(old, name)):
        add_claim(copy, Claim(name, slot))
