"""Requests that a manager grants: what malicious ones are made from, so that they get past the first check."""

from collections.abc import Mapping, Sequence

from google.protobuf.json_format import ParseDict
from google.protobuf.message import Message
from swarm_api.alerts_pb2 import SetAlertChannelRequest, SilenceAlertsRequest
from swarm_api.backup_targets_pb2 import AddBackupTargetRequest
from swarm_api.ca_pb2 import (
    CreateUserTokenRequest,
    IssueNodeCertificateRequest,
    IssueUserCertificateRequest,
    RenewNodeCertificateRequest,
)
from swarm_api.control_pb2 import (
    ChangeServicesRequest,
    CreateConfigRequest,
    CreateGroupRequest,
    CreateNetworkRequest,
    CreateRoleRequest,
    CreateSecretRequest,
    CreateServiceRequest,
    CreateUserRequest,
    DeployStackRequest,
    GetAccessRequest,
    ListRequest,
    ListTasksRequest,
    PreviewNodeChangesRequest,
    RebalanceRequest,
    RemoveNodeRequest,
    UpdateClusterRequest,
    UpdateConfigRequest,
    UpdateNodeRequest,
    UpdateSecretRequest,
    UpdateServiceRequest,
    WaitDrainedRequest,
    WaitServicesRequest,
    WatchRequest,
)
from swarm_api.dispatcher_pb2 import SessionRequest, UpdateTaskStatusRequest
from swarm_api.floating_addresses_pb2 import AddFloatingAddressRequest
from swarm_api.log_drain_pb2 import SetLogDrainRequest
from swarm_api.raft_pb2 import RaftJoinRequest
from swarm_api.readings_pb2 import WatchUsageHistoryRequest
from swarm_api.reboots_pb2 import AdvanceRebootRequest, StartRebootRequest
from swarm_api.routes_pb2 import ListRoutesRequest, PauseRoutesRequest, ResumeRoutesRequest
from swarm_api.security import identity
from swarm_api.stack_follows_pb2 import (
    FollowStackRequest,
    GetStackFollowRequest,
    ScanHostKeysRequest,
    SyncStackRequest,
    UnfollowStackRequest,
)
from swarm_api.standalone_pb2 import CreateContainerRequest

CSR = identity.new_key_and_csr()[1]

SERVICE = {
    "annotations": {"name": "full", "labels": {"team": "a"}},
    "task": {
        "container": {
            "image": "busybox:1",
            "command": ["sleep", "9"],
            "env": ["A=b", "NODE={{.Node.Hostname}}"],
            "mounts": [{"type": "TYPE_VOLUME", "source": "data", "target": "/data", "per_replica": True}],
            "secrets": [{"secretName": "password", "target": {"name": "password"}}],
            "configs": [{"configName": "settings", "target": {"name": "/etc/settings"}}],
            "healthcheck": {"test": ["CMD", "true"], "interval": "2s", "retries": 3},
            "stopGracePeriod": "3s",
            "hosts": ["db:10.0.0.9"],
            "ulimits": [{"name": "nofile", "soft": 10, "hard": 20}],
        },
        "resources": {"reservations": {"nanoCpus": 1000000}, "limits": {"memoryBytes": 10000000}},
        "restart": {"delay": "1s", "window": "5s"},
        "placement": {
            "constraints": ["node.role == worker"],
            "preferences": [{"descriptor": "node.labels.zone"}],
            "affinities": [{"soft": True, "kind": "service", "pattern": "web"}],
            "maxReplicas": 2,
        },
        "networks": [{"target": "net", "aliases": ["alias"]}],
    },
    "replicated": {"replicas": 3},
    "update": {"parallelism": 1, "delay": "1s", "monitor": "2s", "maxFailureRatio": 0.5},
    "rollback": {"parallelism": 1},
    "endpoint": {"ports": [{"targetPort": 80, "publishedPort": 8080}]},
    "dependsOn": [{"service": "web"}],
    "rebalance": True,
}
JOB = {
    "annotations": {"name": "nightly"},
    "task": {"container": {"image": "busybox:1"}},
    "replicatedJob": {"maxConcurrent": 1, "totalCompletions": 3},
    "schedule": {
        "expression": "*/5 * * * *",
        "timeZone": "Europe/Berlin",
        "startingDeadline": "60s",
        "historyLimit": 3,
    },
}
NETWORK = {
    "annotations": {"name": "inner"},
    "driver": "overlay",
    "ipam": [{"subnet": "10.99.0.0/24", "ipRange": "10.99.0.0/25"}],
}
DATA = {"annotations": {"name": "text"}, "data": "e3suTm9kZS5JRH19", "templating": True}
CLUSTER = {
    "annotations": {"name": "default"},
    "heartbeatPeriod": "1s",
    "nodeDownAfter": "3s",
    "certificateValidity": "7776000s",
    "orphanAfter": "86400s",
    "taskHistoryLimit": 5,
    "addressPools": ["10.128.0.0/11"],
    "subnetPrefixLength": 24,
    "vxlanPort": 4790,
}
BINDINGS = [{"role": "deployer", "namespace": "shop"}]
ROLE = {
    "annotations": {"name": "restarter"},
    "permissions": [{"verbs": ["get", "update"], "kinds": ["service"], "names": ["web-*"]}],
}
DESCRIPTION = {
    "hostname": "host",
    "platform": {"os": "linux", "architecture": "amd64"},
    "resources": {"nanoCpus": 4000000000, "memoryBytes": 8000000000},
}


def valid_requests(tasks: Sequence[str], version: Mapping[str, int]) -> dict[str, list[Message]]:
    """By the method's name; `version`: of the objects that are there, by id."""
    of = {object_id: {"index": version.get(object_id, 0)} for object_id in ("service1", "c1", "w1")}
    filters = {"names": ["web"], "labels": {"team": ""}, "idPrefixes": ["s"]}
    changed = {**SERVICE, "annotations": {"name": "web"}, "dependsOn": []}
    reports = [
        {"taskId": task, "status": {"state": "TASK_STATE_RUNNING", "timestamp": "2026-01-01T00:00:00Z"}}
        for task in tasks
    ]
    stack = {
        "name": "app",
        "source": "services: {}",
        "networks": [{**NETWORK, "annotations": {"name": "app_inner"}}],
        "secrets": [{**DATA, "annotations": {"name": "app_secret"}}],
        "configs": [{**DATA, "annotations": {"name": "app_config"}}],
        "services": [
            {**SERVICE, "annotations": {"name": "app_full"}},
            {**JOB, "annotations": {"name": "app_nightly"}, "dependsOn": [{"service": "app_full"}]},
        ],
        "prune": True,
    }
    return {
        "CreateService": [ParseDict({"spec": spec}, CreateServiceRequest()) for spec in (SERVICE, JOB)],
        "UpdateService": [
            ParseDict({"id": "service1", "version": of["service1"], **change}, UpdateServiceRequest())
            for change in ({"spec": changed}, {"rollback": True})
        ],
        "CreateNetwork": [ParseDict({"spec": NETWORK}, CreateNetworkRequest())],
        "CreateSecret": [ParseDict({"spec": DATA}, CreateSecretRequest())],
        "CreateConfig": [ParseDict({"spec": DATA}, CreateConfigRequest())],
        "UpdateSecret": [ParseDict({"id": "password", "spec": {"data": "YQ=="}}, UpdateSecretRequest())],
        "UpdateConfig": [ParseDict({"id": "settings", "spec": {"data": "YQ=="}}, UpdateConfigRequest())],
        "UpdateCluster": [ParseDict({"version": of["c1"], "spec": CLUSTER}, UpdateClusterRequest())],
        "UpdateNode": [
            ParseDict(
                {
                    "id": "w1",
                    "version": of["w1"],
                    "spec": {"annotations": {"labels": {"zone": "a"}}, "role": "NODE_ROLE_WORKER"},
                },
                UpdateNodeRequest(),
            )
        ],
        "PreviewNodeChanges": [PreviewNodeChangesRequest(removals=["w1"])],
        "StartReboot": [StartRebootRequest(nodes=["w1"], run_id="run")],
        "AdvanceReboot": [AdvanceRebootRequest(id="w1", run_id="run")],
        "CreateContainer": [CreateContainerRequest(spec={"task": {"container": {"image": "busybox:1"}}})],
        "AddFloatingAddress": [AddFloatingAddressRequest(spec={"address": "192.0.2.10", "interface": "eth0"})],
        "FollowStack": [
            FollowStackRequest(spec={"annotations": {"name": "shop"}, "url": "https://git.test/shop.git", "path": "a"})
        ],
        "SyncStack": [SyncStackRequest(name="followed")],
        "UnfollowStack": [UnfollowStackRequest(name="followed")],
        "GetStackFollow": [GetStackFollowRequest(name="followed")],
        "ScanHostKeys": [ScanHostKeysRequest(url="git@git.test:shop.git")],
        "SilenceAlerts": [SilenceAlertsRequest(pattern="w*", duration_s=60)],
        "SetLogDrain": [SetLogDrainRequest(receiver={"url": "http://127.0.0.1:9/loki/api/v1/push"})],
        "SetAlertChannel": [SetAlertChannelRequest(channel={"name": "ops", "url": "http://127.0.0.1:9/hook"})],
        "AddBackupTarget": [
            AddBackupTargetRequest(
                spec={"annotations": {"name": "nas"}, "url": "/nas"}, credentials={"passphrase": "x" * 12}
            )
        ],
        "WaitDrained": [WaitDrainedRequest(id="w1", max_wait={})],
        "RemoveNode": [RemoveNodeRequest(id="w1", force=True)],
        "DeployStack": [ParseDict(stack, DeployStackRequest())],
        "CreateRole": [ParseDict({"spec": ROLE}, CreateRoleRequest())],
        "CreateGroup": [ParseDict({"spec": {"annotations": {"name": "web"}, "roles": BINDINGS}}, CreateGroupRequest())],
        "CreateUser": [ParseDict({"spec": {"annotations": {"name": "bob"}, "roles": BINDINGS}}, CreateUserRequest())],
        "GetAccess": [GetAccessRequest(verb="update", kind="service", name="web")],
        "ChangeServices": [ChangeServicesRequest(action="ACTION_SCALE", targets=[{"service": "web", "replicas": 2}])],
        "WaitServices": [WaitServicesRequest(services=["gone"], max_wait={})],
        "Rebalance": [RebalanceRequest(all=True), RebalanceRequest(services=["web"], dry_run=True)],
        "ListRoutes": [ListRoutesRequest(names=["https://shop.example.com/api"])],
        "PauseRoutes": [PauseRoutesRequest(target="site.test", page=b"Soon", allowed_addresses=["10.0.0.0/8"])],
        "ResumeRoutes": [ResumeRoutesRequest(target="site.test")],
        "ListServices": [ParseDict({"filter": filters}, ListRequest())],
        "ListTasks": [ParseDict({"filter": filters, "desiredStates": ["TASK_STATE_RUNNING"]}, ListTasksRequest())],
        "WatchUsageHistory": [WatchUsageHistoryRequest(service="web"), WatchUsageHistoryRequest(node="w1")],
        "Watch": [ParseDict({"filter": filters, "kinds": ["OBJECT_KIND_SERVICE"]}, WatchRequest())],
        "Session": [ParseDict({"description": DESCRIPTION, "address": "10.0.0.2", "bootId": 7}, SessionRequest())],
        "UpdateTaskStatus": [
            ParseDict({"reports": reports, "description": DESCRIPTION}, UpdateTaskStatusRequest()),
        ],
        "IssueNodeCertificate": [IssueNodeCertificateRequest(csr_pem=CSR, hostname="h")],
        "RenewNodeCertificate": [RenewNodeCertificateRequest(csr_pem=CSR)],
        "CreateUserToken": [CreateUserTokenRequest(user="ann")],
        "IssueUserCertificate": [IssueUserCertificateRequest(csr_pem=CSR, name="ann")],
        "Join": [RaftJoinRequest(node_id="m1", raft_address="10.0.0.1:2378", api_address="10.0.0.1:2377", csr_pem=CSR)],
    }
