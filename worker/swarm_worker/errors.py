"""Errors of the daemon, except those of the engine (tasks/runtime.py) and the networks (net/errors.py).

WorkerError(Exception)
  ConfigError      a flag or the configuration file is wrong
  StateError       the state directory cannot be read or written
  JoinError        this machine could not become a node
  PrivilegeError   the daemon may not do what a node does
  NodeStateError   the request needs a node, or a machine that is not one
  ManagerError     this node's manager refuses or fails
  SessionError     there is no session with the leader
  CallError        a call that came through a tunnel failed
"""

import grpc
from swarm_api.types_pb2 import ERROR_REASON_UNSPECIFIED, ErrorReason


class WorkerError(Exception):
    """`str()` is a sentence for people: what failed, why, what to do."""


class ConfigError(WorkerError):
    """A flag or the configuration file is wrong."""


class StateError(WorkerError):
    """The state directory cannot be read or written."""


class JoinError(WorkerError):
    """This machine could not become a node."""


class PrivilegeError(WorkerError):
    """The daemon may not do what a node does."""


class NodeStateError(WorkerError):
    """The request needs a node, or a machine that is not one."""


class ManagerError(WorkerError):
    """This node's manager refuses or fails."""


class SessionError(WorkerError):
    """There is no session with the leader, or it ended."""


class CallError(WorkerError):
    """A call that came through a tunnel failed; its caller gets the code, the text and the reason."""

    def __init__(
        self, code: grpc.StatusCode, text: str, reason: ErrorReason.ValueType = ERROR_REASON_UNSPECIFIED
    ) -> None:
        super().__init__(text)
        self.code = code
        self.reason = reason
