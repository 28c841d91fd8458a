"""Nodes whose checks find what a test says."""

from swarm_api.doctor_pb2 import Check
from swarm_api.node_doctor_pb2 import ExamineResponse

CLOSED = Check(subject=Check.SUBJECT_REACHABLE, result=Check.RESULT_FAILURE, finding="4790/udp is not reachable.")
NARROW = Check(
    subject=Check.SUBJECT_MTU, result=Check.RESULT_FAILURE, finding="Only 1400 bytes fit.", remedy="ip route"
)


class ExaminedNodes:
    """Adds the calls of `doctor` to the `NodeCalls` of a served cluster."""

    def __init__(self, cluster):
        self.findings: dict[str, list[Check]] = {}  # by node
        self._other_calls = cluster.nodes.call
        cluster.nodes.call = self.call

    async def call(self, node_id, method, requests, over=None):
        if method == "SendProbes":
            yield b""
        elif method == "Examine":
            async for _ in requests:
                yield ExamineResponse(checks=self.findings.get(node_id)).SerializeToString()
        else:
            async for answer in self._other_calls(node_id, method, requests, over):
                yield answer
