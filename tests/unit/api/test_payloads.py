"""Messages that only carry bytes are serialized as protobuf does it."""

import pytest
from swarm_api.dispatcher_pb2 import TunnelUpward
from swarm_api.streams.payloads import carrying


@pytest.mark.parametrize("size", [0, 1, 127, 128, 16_383, 16_384, 2**21 - 1, 2**21])
def test_it_is_what_protobuf_writes_at_each_length_of_the_length(size: int) -> None:
    data = (b"abc" * size)[:size]
    serialized = carrying(TunnelUpward.MESSAGE_FIELD_NUMBER, data[:100], data[100:])
    assert serialized == TunnelUpward(message=data).SerializeToString()
