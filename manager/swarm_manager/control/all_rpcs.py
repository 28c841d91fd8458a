"""The Control and Ca services, each put together from its servicers."""

from swarm_manager.control.access import AccessRpcs
from swarm_manager.control.backup import BackupRpcs
from swarm_manager.control.ca_rotation import CaRotationRpcs
from swarm_manager.control.cluster import ClusterRpcs
from swarm_manager.control.compromised_nodes import CompromisedNodeRpcs
from swarm_manager.control.data_objects import DataObjectRpcs
from swarm_manager.control.diffs import DiffRpcs
from swarm_manager.control.events import EventRpcs
from swarm_manager.control.join_tokens import JoinTokenRpcs
from swarm_manager.control.networks import NetworkRpcs
from swarm_manager.control.node_certificates import NodeCertificateRpcs
from swarm_manager.control.node_changes import NodeChangeRpcs
from swarm_manager.control.nodes import NodeRpcs
from swarm_manager.control.rebalance import RebalanceRpcs
from swarm_manager.control.removal import RemovalRpcs
from swarm_manager.control.service_changes import ServiceChangeRpcs
from swarm_manager.control.service_waits import ServiceWaitRpcs
from swarm_manager.control.services import ServiceRpcs
from swarm_manager.control.stack_source import StackSourceRpcs
from swarm_manager.control.stacks import StackRpcs
from swarm_manager.control.tasks import TaskRpcs
from swarm_manager.control.users import UserRpcs
from swarm_manager.control.uses import UseRpcs
from swarm_manager.control.volumes import VolumeRpcs
from swarm_manager.control.watch import WatchRpcs
from swarm_manager.control.web_sessions import WebSessionRpcs


class ControlRpcs(
    ClusterRpcs,
    NodeRpcs,
    NodeChangeRpcs,
    CompromisedNodeRpcs,
    ServiceRpcs,
    ServiceChangeRpcs,
    ServiceWaitRpcs,
    RebalanceRpcs,
    TaskRpcs,
    NetworkRpcs,
    VolumeRpcs,
    DataObjectRpcs,
    UseRpcs,
    StackRpcs,
    StackSourceRpcs,
    DiffRpcs,
    RemovalRpcs,
    UserRpcs,
    AccessRpcs,
    WatchRpcs,
    EventRpcs,
    BackupRpcs,
):
    """Every RPC of control.proto."""


class CaRpcs(NodeCertificateRpcs, WebSessionRpcs, CaRotationRpcs, JoinTokenRpcs):
    """Every RPC of ca.proto."""
