"""Raft: PySyncObj 0.3.17 made safe.  docs/internals/raft.md says what it promises; consensus/replica.py, how to use it.

A library: imports nothing else of the manager, and of swarm_api only `epochs` and `key_file`.
No other package uses PySyncObj.
"""

from swarm_manager.raft.config import Member, Membership, RaftConfig
from swarm_manager.raft.consensus.replica import RaftStatus, Replica
from swarm_manager.raft.errors import (
    CorruptData,
    InvalidConfig,
    JournalUnavailable,
    LeadershipTransferFailed,
    MembershipRefused,
    NotCommitted,
    NotLeader,
    OutcomeUnknown,
    Overloaded,
    ProposalTooLarge,
    RaftError,
)
from swarm_manager.raft.machine import StateMachine
from swarm_manager.raft.network.tls_identity import TlsIdentity

__all__ = [
    "CorruptData",
    "InvalidConfig",
    "JournalUnavailable",
    "LeadershipTransferFailed",
    "Member",
    "Membership",
    "MembershipRefused",
    "NotCommitted",
    "NotLeader",
    "OutcomeUnknown",
    "Overloaded",
    "ProposalTooLarge",
    "RaftConfig",
    "RaftError",
    "RaftStatus",
    "Replica",
    "StateMachine",
    "TlsIdentity",
]
