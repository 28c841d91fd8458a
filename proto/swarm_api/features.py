"""What a request may ask for only from a certain cluster version on.

Protobuf ignores unknown fields, so a node of the previous release would accept these and do something else. Managers
refuse them, and so do clients, because their manager may be of the previous release. The table of an earlier release
stays: this one opens older state too, which keeps its format until the upgrade is finalized.
"""

from collections.abc import Iterator
from functools import cache

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message

from swarm_api.releases import PREVIOUS_RELEASE, RELEASE, Release

#: This release's new requests, fields and enum values, and what people call them.
NEW_FEATURES: dict[str, str] = {
    "ChangeServicesRequest.as_compose": "'swarm-cli compose'",
    "ChangeServicesRequest.file": "'swarm-cli compose'",
    "DeployStackRequest.as_compose": "'swarm-cli compose'",
    "DeployStackRequest.one_off": "'swarm-cli compose'",
    "DeployStackRequest.stop_grace_period": "'swarm-cli compose'",
    "DeployStackRequest.without_restart": "'swarm-cli compose'",
    "FindTaskRequest.only_deployed": "'swarm-cli compose'",
    "RemoveStackRequest.only_ended": "'swarm-cli compose'",
    "RunStart.job_id": "'swarm-cli compose'",
    "WaitServicesRequest.until": "'swarm-cli compose'",
    "DeployStackRequest.refresh_images": "Resolving all images of a deploy again",
    "DeployStackRequest.registry_logins": "A login that comes with a deploy",
    "Checkout.files": "The key 'x-files'",
    "Upload.is_partial": "The key 'x-files'",
    "Place.takes_any_node": "The key 'x-files'",
    "SentFolder.is_upload_waiting": "The key 'x-files'",
    "Mount.is_shared": "The key 'x-files'",
}

_FEATURES_OF_0_6 = {
    "DeployStackRequest.overwrite_files": "Overwriting the files of a written folder",
    "RestoreVolumeRequest.upload_id": "Overwriting the large files of a written folder",
    "Command.COMMAND_CLOSE_PORTS": "Closing a port that waits for its removal",
    "UpdateServiceRequest.close_ports": "Closing a port that waits for its removal",
    "BackupVolumeRequest.removed": "Getting back the files that a deploy has removed",
    "DeployStackRequest.outlines": "Sending files in pieces",
    "SendFilePiecesRequest": "Sending files in pieces",
    "FollowStackRequest.change": "Changing single settings of a follow",
}

_FEATURES_OF_0_5 = {
    "UpdateConfig.listen_timeout": "A listen timeout",
    "Mount.bind_any_node": "Saying whether a folder holds its tasks",
    "Mount.project_folder": "A writable folder of the project",
    "Mount.volume_owner": "An owner for a new volume",
    "ServiceSpec.autoscale": "Autoscaling",
    "RestoreBackupsRequest.alone": "Restoring a volume alone",
    "RollbackStackRequest.step_back": "The rollback of a project",
    "ObjectKind.OBJECT_KIND_STACK_FOLLOW": "Following a repository",
    "FollowStackRequest": "Following a repository",
    "SyncStackRequest": "Following a repository",
    "UnfollowStackRequest": "Following a repository",
    "GetStackFollowRequest": "Following a repository",
    "ListStackFollowsRequest": "Following a repository",
    "ScanHostKeysRequest": "Following a repository",
}

_FEATURES_OF_0_4 = {
    "UpdateBackupTargetRequest.check": "Checking a backup target",
    "UpdateBackupTargetRequest.repair": "Checking a backup target",
    "DeleteVolumesRequest.prune": "Pruning through Docker's API",
    "RemoveImagesRequest.among": "Pruning through Docker's API",
    "PruneBuildCacheRequest": "Pruning through Docker's API",
    "InspectImageRequest.history": "The history of an image",
    "Route.conditions": "A route with conditions",
    "Route.all_subdomains": "A route for subdomains of any depth",
    "UpdateNodeRequest.ignore_budget": "A disruption budget",
    "RemoveNodeRequest.ignore_budget": "A disruption budget",
    "DownloadImageRequest": "Saving an image",
    "ImportImageRequest": "Importing an image",
    "ReadHealthLogRequest": "Reading the log of a health check",
    "UpdateContainerRequest.dns_aliases": "Adding links to a container",
    "Route.bare_prefix": "A prefix without a slash after it",
    "Kind.KIND_DISCORD": "A channel for Discord",
    "Kind.KIND_TEAMS": "A channel for Teams",
    "ServiceSpec.recreations": "Recreating a lost volume",
    "StartRebootRequest": "A rolling reboot",
    "AdvanceRebootRequest": "A rolling reboot",
    "OnDisconnect.ON_DISCONNECT_STOP": "Stopping tasks on a disconnect",
    "TaskSpec.disconnect_timeout": "Stopping tasks on a disconnect",
    "LogRead.grep": "Searching logs",
    "ReadLogLinesRequest.grep": "Searching logs",
    "ServiceSpec.max_unavailable": "A disruption budget",
    "UpdateServiceRequest.ignore_budget": "A disruption budget",
    "MoveVolumesRequest.ignore_budget": "A disruption budget",
    "RebalanceRequest.ignore_budget": "A disruption budget",
    "RunBackupsRequest.ignore_budget": "A disruption budget",
    "SetLogDrainRequest": "A log drain",
    "GetLogDrainRequest": "A log drain",
    "RemoveLogDrainRequest": "A log drain",
    "ClusterSpec.kept_logs": "Setting bounds for kept logs",
    "ClusterSpec.namespace_quotas": "A quota",
    "ClusterSpec.max_state_bytes": "Setting the limit of the state",
    "HealthConfig.readiness": "A readiness check",
    "Route.cors": "CORS on a route",
    "Route.rewrites": "Rewriting by pattern",
    "RouteRedirect.by_method": "A redirect with 301 or 302",
    "Route.forward_auth": "Forward authentication",
    "AcmeConfig.wildcards": "A wildcard certificate for all stacks",
    "SetAcmeRequest.keep": "Changing single settings of ACME",
    "SetAlertChannelRequest.keep_url": "Changing a channel without its URL",
    "CreateUserTokenRequest": "Having the managers make a token",
    "AcceptBackupRequest": "Accepting a doubtful backup",
    "BackupPolicy.database": "Naming a database in x-backup",
    "BackupPolicy.replicated": "One backup for all replicas",
    "BackupTargetSpec.min_age_s": "A minimum age of backups",
    "RestoreBackupsRequest.snapshot_id": "Restoring a backup by its snapshot",
    "ReadBackupRequest": "Reading single files of a backup",
    "PreviewServiceChangeRequest": "A preview of a scale or a rollback",
    "CancelBackupsRequest": "Cancelling a backup or restore",
}

_FEATURES_OF_0_3 = {
    "DeployStackRequest.builds": "Asking which images have to be built",
    "InspectImageRequest": "Inspecting an image",
    "ResolveImageRequest.login": "A login for one pull",
    "NoteImageRequest": "Noting an image for the next deploy",
    "RemoveImagesRequest": "Removing images from all nodes at once",
    "UpdateServiceRequest.refresh_image": "Having the managers pin an image again",
    "AttachStart.detach_keys": "Choosing the keys that detach",
    "AttachStart.replay": "Attaching through Docker's API",
    "AttachStart.streams_only": "Attaching through Docker's API",
    "ExecStart.detach_keys": "Choosing the keys that detach",
    "ExecStart.dry_run": "A command through Docker's API",
    "ExportFilesRequest": "Exporting a container",
    "ListFileChangesRequest": "Listing a container's changes",
    "PutArchiveStart.as_container_user": "Copying as the container's user",
    "PutArchiveStart.replace_other_kind": "Replacing a folder with a file",
    "ReadEngineStatsRequest": "Reading an engine's statistics",
    "ResizeTerminalRequest": "Resizing a container's terminal",
    "ChangeServicesRequest": "Changing several services at once",
    "ClusterSpec.backup": "A backup to a target",
    "RunBackupsRequest": "A backup to a target",
    "RestoreBackupsRequest": "A backup to a target",
    "TestBackupsRequest": "A backup to a target",
    "ServiceSpec.backups": "A backup to a target",
    "ObjectKind.OBJECT_KIND_BACKUP_SERIES": "A backup to a target",
    "ObjectKind.OBJECT_KIND_BACKUP_TARGET": "A backup to a target",
    "ClusterSpec.routing": "Routing by host name",
    "ServiceSpec.routes": "Routing by host name",
    "ClusterSpec.docker_port": "Docker's API over TCP",
    "ClusterSpec.web": "The web page",
    "ConfigReference.archive_part": "Sending large mounted files",
    "CreateLoginLinkRequest": "Logging in to the web page",
    "EndWebSessionRequest": "Logging out of the web page",
    "DeleteVolumesRequest": "Deleting volumes in the background",
    "DeployStackRequest.compose": "A compose file as text",
    "DeployStackRequest.skip_absent_dependencies": "Skipping absent dependencies",
    "DeployStackRequest.stack_version": "Deploying only what was planned",
    "Filter.modes": "A filter by mode",
    "AddFloatingAddressRequest": "A floating address",
    "ListFloatingAddressesRequest": "A floating address",
    "RemoveFloatingAddressRequest": "A floating address",
    "ListAlertsRequest": "Alerting",
    "SilenceAlertsRequest": "Alerting",
    "SetAlertChannelRequest": "Alerting",
    "RemoveAlertChannelRequest": "Alerting",
    "TestAlertChannelsRequest": "Alerting",
    "ObjectKind.OBJECT_KIND_ALERTING": "Alerting",
    "GetAcmeRequest": "A certificate for routes",
    "AddBackupTargetRequest": "A backup to a target",
    "ListBackupTargetsRequest": "A backup to a target",
    "RemoveBackupTargetRequest": "A backup to a target",
    "UpdateBackupTargetRequest": "A backup to a target",
    "GetOidcRequest": "Single sign-on",
    "GetRouteCaRequest": "A certificate for routes",
    "ListServicePortsRequest": "Listing the ports of a service",
    "Mount.inherited": "An inherited volume",
    "ObjectKind.OBJECT_KIND_CERTIFICATE": "A certificate for routes",
    "PlaceVolumeRequest": "Placing a volume",
    "PreviewNodeChangesRequest": "Asking what a change of nodes would strand",
    "Protocol.PROTOCOL_GRPC": "Routing by host name",
    "Protocol.PROTOCOL_HTTP": "Routing by host name",
    "Protocol.PROTOCOL_HTTPS": "Routing by host name",
    "RemoveStackRequest.as_project": "Taking a project down in one request",
    "RemoveStackRequest.dry_run": "A preview of a removal",
    "RemoveStackRequest.file": "Taking a project down in one request",
    "RemoveStackRequest.remove_orphans": "Taking a project down in one request",
    "RemoveStackRequest.remove_volumes": "Deleting volumes in the background",
    "RemoveStackRequest.services": "Taking a project down in one request",
    "RenewRouteCertificateRequest": "A certificate for routes",
    "RestoreVolumeRequest.source": "Replacing a lost copy of a volume",
    "SetAcmeRequest": "A certificate for routes",
    "SetOidcRequest": "Single sign-on",
    "SetPasswordRequest.password": "Having the managers hash a password",
    "SignalServicesRequest": "A signal for whole services",
    "TaskSpec.standalone": "A standalone container",
    "CreateContainerRequest": "A standalone container",
    "SetContainerRunRequest": "A standalone container",
    "UpdateContainerRequest": "A standalone container",
    "RemoveContainerRequest": "A standalone container",
    "UpdateConfig.allow_overlap": "Overlapping tasks on one volume",
    "WaitDrainedRequest": "Waiting on the manager",
    "WaitServicesRequest": "Waiting on the manager",
}
_FEATURES = {
    RELEASE: NEW_FEATURES,
    Release(0, 6): _FEATURES_OF_0_6,
    Release(0, 5): _FEATURES_OF_0_5,
    Release(0, 4): _FEATURES_OF_0_4,
    Release(0, 3): _FEATURES_OF_0_3,
}


def new_feature(request: Message, cluster: Release = PREVIOUS_RELEASE) -> str:
    """What the request asks for that a cluster of this version lacks, for people; empty: nothing."""
    lacking = [table for release, table in _FEATURES.items() if cluster < release]
    if not lacking or not may_have_new_feature(request.DESCRIPTOR):
        return ""
    return next((table[name] for name in _used(request) for table in lacking if name in table), "")


def feature_refusal(feature: str, cluster: Release) -> str:
    """The sentence that refuses a `new_feature` in a cluster of an earlier version."""
    needed = next((release for release, table in _FEATURES.items() if feature in table.values()), RELEASE)
    return (
        f"{feature} needs cluster version {needed}, and this cluster is at {cluster}: upgrade all nodes, then run "
        "'swarm-cli cluster finalize'."
    )


@cache
def may_have_new_feature(kind: Descriptor) -> bool:
    """Whether a message of this type can ask for any."""
    return any(name in table for name in names_in(kind) for table in _FEATURES.values())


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
