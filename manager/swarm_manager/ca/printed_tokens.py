"""The two join tokens that `init`, `join-token worker`, the web page and Docker's API show. They end after a day.

Theory of operation
    Scripts ask once for each machine, and tools poll Docker's API, so the same pair is shown for some hours. Then the
    next request gets a new pair, and the old one lives on among the limited tokens until its own end.

    A pair that has no end is never shown: it is replaced first. Until the upgrade from 0.7 is finalized, the pair is
    permanent and is shown as it is. `finalize` moves it to the limited tokens, where it works until it is rotated.
"""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import JOIN_TOKEN_VALIDITY_S
from swarm_api.objects_pb2 import Cluster, RootCa
from swarm_api.releases import Release, cluster_version
from swarm_api.security.join_token import JoinToken
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NodeRole

from swarm_manager.ca import limited_tokens, pki

VALIDITY = timedelta(seconds=JOIN_TOKEN_VALIDITY_S)
_SHOWN_FOR = timedelta(hours=6)
_FIELD_OF_ROLE = {NODE_ROLE_WORKER: "worker", NODE_ROLE_MANAGER: "manager"}


def have_ends(cluster: Cluster) -> bool:
    """Say whether the join tokens of this cluster end unless a user says otherwise."""
    return cluster_version(cluster) >= Release(0, 8)


def are_due(cluster: Cluster, now: datetime) -> bool:
    """Say whether the pair must be renewed before it is shown."""
    ends_at = cluster.root_ca.join_tokens.ends_at.ToDatetime(UTC)
    return have_ends(cluster) and ends_at - now < VALIDITY - _SHOWN_FOR


def renew(root: RootCa, now: datetime) -> None:
    """Make a pair that ends a day from now. The one that was shown so far keeps its end."""
    if root.join_tokens.HasField("ends_at"):
        retire(root, now)
    else:
        _replace_pair(root)
    root.join_tokens.ends_at.FromDatetime(now + VALIDITY)
    moment = Timestamp()
    moment.FromDatetime(now)
    limited_tokens.drop_used_up(root, moment)


def retire(root: RootCa, now: datetime) -> None:
    """Move the pair to the limited tokens, with its end if it has one, and make a pair that nobody knows."""
    for role, field in _FIELD_OF_ROLE.items():
        secret = JoinToken.parse(getattr(root.join_tokens, field)).secret
        token = limited_tokens.add(root, secret, role, now)
        token.was_printed = True
        if root.join_tokens.HasField("ends_at"):
            token.ends_at.CopyFrom(root.join_tokens.ends_at)
    _replace_pair(root)


def rotate(root: RootCa, role: "NodeRole.ValueType") -> None:
    """Make all tokens invalid that were shown for this role. Those of `join-token create` stay."""
    kept = [token for token in root.limited_tokens if not (token.was_printed and token.role == role)]
    del root.limited_tokens[:]
    root.limited_tokens.extend(kept)
    _replace_secret(root, _FIELD_OF_ROLE[role])


def _replace_pair(root: RootCa) -> None:
    for field in _FIELD_OF_ROLE.values():
        _replace_secret(root, field)


def _replace_secret(root: RootCa, field: str) -> None:
    token = JoinToken.parse(getattr(root.join_tokens, field))
    setattr(root.join_tokens, field, str(replace(token, secret=pki.new_secret())))
