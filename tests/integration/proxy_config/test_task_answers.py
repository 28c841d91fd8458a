"""What a node tells the leader about the answers of tasks, from the log of a real HAProxy."""

import asyncio
import contextlib
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from swarm_api.node_readings_pb2 import ReadAnswersRequest
from swarm_worker.rpc.task_answers import AnswerRpcs

from tests.integration.proxy_config.harness import route, wait_until
from tests.integration.proxy_config.test_access_log import daemon, logged

pytestmark = pytest.mark.integration


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        """Answer with the status that the path names, or close the connection."""
        if self.path != "/drop":
            self.send_response_only(int(self.path[1:4]))
            self.send_header("content-length", "0")
            self.end_headers()


@contextlib.contextmanager
def task():
    with HTTPServer(("127.0.0.1", 0), _Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


async def test_only_the_answers_of_the_task_itself_are_told(proxy, tmp_path):
    with task() as port:
        proxy.serve(route("shop", port))
        async with daemon(proxy, tmp_path) as traffic:

            async def told(after_us=0, limit=100):
                request = ReadAnswersRequest(after_us={f"t{port}": after_us}, limit=limit)
                answers = (await AnswerRpcs(traffic.log).ReadAnswers(request)).answers
                return sorted(answers, key=lambda answer: answer.at_us)

            statuses = [proxy.get(f"shop.test/{path}").status for path in ("500", "drop", "503", "500?query")]
            assert statuses == [500, 502, 503, 500]
            proxy.get("shop.test/200", source="127.0.0.2")
            await logged(traffic, "/200")
            first, second, third, last = answers = await told()
            assert [(answer.route_id, answer.status) for answer in answers] == [
                ("shop", s) for s in (500, 503, 500, 200)
            ]
            assert first.url == third.url != second.url
            assert first.client == third.client != last.client
            assert await told(after_us=second.at_us) == await told(limit=2) == [third, last]
            await asyncio.to_thread(wait_until, lambda: not traffic.log.snapshot()[1])  # the lines are on the disk
            assert await told() == answers
