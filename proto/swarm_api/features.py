"""What a request may ask for only from a certain cluster version on.

Protobuf ignores unknown fields, so a node of the previous release would accept these and do something else. Managers
refuse them, and so do clients, because their manager may be of the previous release. Each release begins with an empty
table.
"""

from collections.abc import Iterator
from functools import cache

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from swarm_api.releases import PREVIOUS_RELEASE, RELEASE, Release

#: This release's new requests, fields and enum values, and what people call them.
NEW_FEATURES: dict[str, str] = {
    "ChangeServicesRequest.keep_finished": "Leaving finished services alone",
    "CheckImagesRequest": "A check for newer images",
    "CronSchedule.manual": "A manual job",
    "CronSchedule.zone_of_tz": "A schedule in the zone of TZ",
    "DeployStackRequest.keep_finished": "Leaving finished services alone",
    "DeployStackRequest.service_change": "A restart with edited files",
    "FollowChange.previews": "A preview for each branch",
    "FollowSpec.previews": "A preview for each branch",
    "Mount.per_replica": "x-per-replica",
    "PauseRoutesRequest": "Pausing routes",
    "ReadBackupRequest.database": "Getting one database of a dump",
    "ReadBackupRequest.raw": "Asking for a raw dump",
    "RestoreBackupsRequest.into": "Restoring into another volume",
    "Route.error_page": "error_page",
    "RouteSelection.requests": "Filtering requests by status or duration",
}


def new_feature(request: Message, cluster: Release = PREVIOUS_RELEASE) -> str:
    """What the request asks for that a cluster of this version lacks, for people; empty: nothing."""
    if cluster >= RELEASE or not may_have_new_feature(request.DESCRIPTOR):
        return ""
    return next((NEW_FEATURES[name] for name in _used(request) if name in NEW_FEATURES), "")


def feature_refusal(feature: str, cluster: Release) -> str:
    """The sentence that refuses a `new_feature` in a cluster of an earlier version."""
    return (
        f"{feature} needs cluster version {RELEASE}, and this cluster is at {cluster}: upgrade all nodes, then run "
        "'swarm-cli cluster finalize'."
    )


@cache
def may_have_new_feature(kind: Descriptor) -> bool:
    """Whether a message of this type can ask for any."""
    return any(name in NEW_FEATURES for name in names_in(kind))


def names_in(kind: Descriptor) -> Iterator[str]:
    """All that a message of this type can use, named as in the table."""
    yield kind.name
    for field in kind.fields:
        yield f"{kind.name}.{field.name}"
        if field.enum_type is not None:
            yield from (f"{field.enum_type.name}.{value.name}" for value in field.enum_type.values)
        elif (inner := _inner(field)) is not None:
            yield from names_in(inner)


def _used(message: Message) -> Iterator[str]:
    yield message.DESCRIPTOR.name
    for field, value in message.ListFields():
        yield f"{message.DESCRIPTOR.name}.{field.name}"
        values = value if field.is_repeated else (value,)
        if field.enum_type is not None:
            yield from (f"{field.enum_type.name}.{one.name}" for one in field.enum_type.values if one.number in values)
        elif (inner := _inner(field)) is not None and may_have_new_feature(inner):
            for part in values:
                yield from _used(part)


def _inner(field: FieldDescriptor) -> Descriptor | None:
    """The type of a field's messages. The maps of requests hold only scalars."""
    kind = field.message_type
    return None if kind is None or kind.GetOptions().map_entry else kind
