"""The replies whose `version` names their write, so that a wait can judge it."""

from swarm_api.control_pb2 import (
    ChangeServicesResponse,
    CreateServiceResponse,
    DeployStackResponse,
    UpdateConfigResponse,
    UpdateSecretResponse,
    UpdateServiceResponse,
)

VersionedReply = (
    ChangeServicesResponse
    | CreateServiceResponse
    | DeployStackResponse
    | UpdateConfigResponse
    | UpdateSecretResponse
    | UpdateServiceResponse
)
