"""The client's side of a build on a node."""

import queue
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Any

from swarm_api.builds_pb2 import AgentRequest, BuildImageRequest, BuildImageResponse, BuildStart
from swarm_api.builds_pb2_grpc import BuildsStub
from swarm_api.client.channel import ManagerConnection, answers_of
from swarm_api.client.errors import ClientError


def build_image(
    connection: ManagerConnection,
    start: BuildStart,
    context: Iterable[bytes],
    ask_agent: Callable[[AgentRequest], bytes],
) -> Generator[BuildImageResponse]:
    """Build an image; the last answer has its digest.  Closing the iterator ends the build.

    `context` is a tar archive in parts of at most 512 KiB; it is consumed on another thread, and may raise.
    PreconditionError when the build fails, StreamBrokenError when the manager or the node is lost.
    """
    first = BuildImageRequest(start=start)
    connection.refuse_old_cluster()
    connection.refuse_new_feature(first)
    agent_answers: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
    raised: list[Exception] = []

    def requests() -> Iterator[BuildImageRequest]:
        yield first
        try:
            yield from (BuildImageRequest(context=part) for part in context if part)
        except Exception as error:  # noqa: BLE001 - raised below; without the last part the node fails the build
            raised.append(error)
            return
        yield BuildImageRequest(context=b"")
        yield from (BuildImageRequest(agent_answer=answer) for answer in iter(agent_answers.get, None))

    call: Any = BuildsStub(connection.current_channel()).BuildImage(requests())
    try:
        for answer in answers_of(call):
            if answer.HasField("agent_request"):
                agent_answers.put(ask_agent(answer.agent_request))
            else:
                yield answer
    except ClientError as error:
        raise (raised[0] if raised else error) from None
    finally:
        agent_answers.put(None)
        call.cancel()
