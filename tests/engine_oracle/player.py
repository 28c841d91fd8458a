"""Sends the steps of a story to an engine or a cluster, and writes down all that comes back."""

import asyncio
import json
from contextlib import suppress
from pathlib import Path

import aiohttp

from tests.engine_oracle.story import Step, Story

_VERSION = "/v1.47"
_EVENT_DEADLINE_S = 20


async def play(seed: int, length: int, socket: Path, events_socket: Path) -> dict:
    """Return the answers and the events of a story, as they came."""
    story = Story(seed)
    async with _session(socket) as client, _session(events_socket) as listener:
        player = _Player(client)
        async with listener.get(f"{_VERSION}/events", timeout=aiohttp.ClientTimeout()) as stream:
            listening = asyncio.create_task(player.listen(stream, story.name))
            try:
                for step in story.steps(length):
                    await player.take(step)
                await player.catch_up(f"{story.name}end")
            finally:
                listening.cancel()
                await player.clean_up(story)
    return {"answers": player.answers, "events": player.events}


def _session(socket: Path) -> aiohttp.ClientSession:
    connector = aiohttp.UnixConnector(str(socket))
    return aiohttp.ClientSession("http://docker", connector=connector, timeout=aiohttp.ClientTimeout(90))


class _Player:
    def __init__(self, client: aiohttp.ClientSession) -> None:
        self.answers: list[dict] = []
        self.events: list[dict] = []
        self._client = client
        self._inspected: dict = {}
        self._news = asyncio.Condition()

    async def listen(self, stream: aiohttp.ClientResponse, story: str) -> None:
        """Keep the events that name one of the story's objects, or connect one of its containers."""
        async for line in stream.content:
            event = json.loads(line)
            actors = {known["Actor"]["ID"] for known in self.events}
            is_joined = event["Type"] == "network" and event["Actor"]["Attributes"].get("container") in actors
            if story in line.decode() or is_joined:
                async with self._news:
                    self.events.append(event)
                    self._news.notify_all()

    async def take(self, step: Step) -> None:
        seen = len(self.events)
        status, answer = await self._send(step.method, step.path, self._body(step))
        self.answers.append({"step": step._asdict(), "status": status, "answer": answer})
        if status >= 300:
            return
        if step.name == "container":
            self._inspected = answer
        elif step.name == "exec":
            await self._send("POST", f"/exec/{answer['Id']}/start", {})
            await self._await_event(seen, "exec_die")
        elif step.name == "kill":
            await self._await_event(seen, "kill")

    async def catch_up(self, mark: str) -> None:
        """Wait for the events so far, by causing one more."""
        await self._send("POST", "/volumes/create", {"Name": mark})
        await self._send("DELETE", f"/volumes/{mark}")
        await self._await_event(0, "destroy", mark)

    async def clean_up(self, story: Story) -> None:
        for kind in ("containers", "networks", "volumes"):
            _, listed = await self._send("GET", story.listing(kind).path)
            for left in listed["Volumes"] if kind == "volumes" else listed:
                await self._send("DELETE", f"/{kind}/{left.get('Id') or left['Name']}?force=1&v=1")

    def _body(self, step: Step) -> dict | None:
        if step.name != "create-again" or not self._inspected:
            return step.body
        networking = {"EndpointsConfig": self._inspected["NetworkSettings"]["Networks"]}
        return self._inspected["Config"] | {"HostConfig": self._inspected["HostConfig"], "NetworkingConfig": networking}

    async def _send(self, method: str, path: str, body: dict | None = None) -> tuple:
        async with self._client.request(method, _VERSION + path, json=body) as response:
            data = await response.read()
            return response.status, json.loads(data) if data and response.content_type == "application/json" else None

    async def _await_event(self, seen: int, action: str, actor: str = "") -> None:
        def has_come() -> bool:
            return any(event["Action"] == action and actor in event["Actor"]["ID"] for event in self.events[seen:])

        with suppress(TimeoutError):  # the comparison names what is missing
            async with asyncio.timeout(_EVENT_DEADLINE_S), self._news:
                await self._news.wait_for(has_come)
