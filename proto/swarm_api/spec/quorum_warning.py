"""Warnings and questions about the quorum before managers are added or removed.

A change that would lose the quorum is refused by the managers themselves.
"""

from collections.abc import Collection

from swarm_api.control_pb2 import GetInfoResponse
from swarm_api.objects_pb2 import Reachability
from swarm_api.states import quorum_of


def count_voters(info: GetInfoResponse, without: Collection[str] = ()) -> tuple[int, int]:
    """How many managers vote, and how many of those are reachable, not counting the nodes `without`."""
    voters = [one for one in info.managers if one.voter and one.node_id not in without]
    reachable = [one.leader or one.reachability == Reachability.REACHABILITY_REACHABLE for one in voters]
    return len(voters), sum(reachable)


def cost_of_demotion(info: GetInfoResponse, node_ids: Collection[str]) -> str:
    """What the cluster loses without these managers; empty when another one may still fail, or could not before."""
    (voters, reachable), (left, left_reachable) = count_voters(info), count_voters(info, without=node_ids)
    if left == voters or not left:  # the managers themselves refuse to lose the last one
        return ""
    if left == 1:
        return "Only one manager remains: if its machine fails, the cluster's state may be lost."
    may_fail, could_fail = left_reachable - quorum_of(left), reachable - quorum_of(voters)
    if may_fail >= min(could_fail, 1):
        return ""
    return f"Only {left} managers remain: as soon as one of them fails, the cluster cannot be changed."


def warning_of_promotion(info: GetInfoResponse, count: int) -> str:
    """The warning before `count` nodes become managers; empty when there is nothing to warn about."""
    voters, reachable = count_voters(info)
    dead, after = voters - reachable, voters + count
    if after == 2:
        return "Two managers tolerate no failure, so they are worse than one: add a third, or keep one."
    if dead and after - dead <= quorum_of(after):
        return f"{dead} of {after} managers cannot be reached, so no other may fail: demote the unreachable ones."
    if after % 2 == 0:
        return f"{after} managers tolerate no more failures than {after - 1}: use an odd number."
    return ""
