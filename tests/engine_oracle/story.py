"""The steps of one seed. They take no notice of a container's state, so a good part of them must be refused."""

import json
from collections.abc import Iterator
from itertools import count
from random import Random
from typing import NamedTuple
from urllib.parse import quote

from tests.engine_oracle import bodies


class Step(NamedTuple):
    name: str
    method: str
    path: str
    body: dict | None = None


class Story:
    """All its objects have its name as a label, and at the beginning of their own."""

    def __init__(self, seed: int) -> None:
        self.name = f"oracle{seed}x"
        self._random = Random(seed)
        self._numbers = count(1)
        self._names: dict[str, list[str]] = {"containers": [], "networks": [], "volumes": []}

    def steps(self, length: int) -> Iterator[Step]:
        moves = {
            self._network: 1,
            self._volume: 1,
            self._container: 1,
            self._short_run: 1,
            self._invalid: 3,
            self._act: 12,
            self._rename: 1,
            self._connect: 3,
            self._create_again: 1,
            self._remove: 2,
            self._list: 3,
        }
        chosen = self._random.choices(list(moves), list(moves.values()), k=length)
        for move in (self._network, self._network, self._volume, self._container, *chosen):
            yield from move()
        for kind, names in self._names.items():
            yield self.listing(kind)
            for name in names:
                yield Step(f"remove-{kind[:-1]}", "DELETE", f"/{kind}/{name}?force=1&v=1")

    def listing(self, kind: str, **filters: list[str]) -> Step:
        filters["label"] = [f"{bodies.LABEL}={self.name}", *filters.get("label", [])]
        path = "/containers/json?all=1&" if kind == "containers" else f"/{kind}?"
        return Step(kind, "GET", f"{path}filters={quote(json.dumps(filters))}")

    def _new_name(self) -> str:
        return f"{self.name}{next(self._numbers):03}"

    def _any(self, kind: str) -> str:
        if not self._names[kind] or self._random.random() < 0.05:
            return f"{self.name}absent"
        return self._random.choice(self._names[kind])

    def _creation(self, kind: str, name: str, body: dict) -> Step:
        labels = {bodies.LABEL: self.name} | self._random.choice([{}, {"tier": "back", "empty": ""}])
        if kind == "containers":
            return Step("create-container", "POST", f"/containers/create?name={name}", {"Labels": labels} | body)
        return Step(f"create-{kind[:-1]}", "POST", f"/{kind}/create", {"Name": name, "Labels": labels} | body)

    def _create(self, kind: str, body: dict) -> Iterator[Step]:
        name = self._new_name()
        self._names[kind].append(name)
        yield self._creation(kind, name, body)
        if self._random.random() < 0.15:
            yield self._creation(kind, name, body)
        yield _inspection(kind, name)

    def _network(self) -> Iterator[Step]:
        yield from self._create("networks", bodies.network(self._random, next(self._numbers)))

    def _volume(self) -> Iterator[Step]:
        yield from self._create("volumes", bodies.volume(self._random))

    def _container(self) -> Iterator[Step]:
        port = 18000 + next(self._numbers)
        body = bodies.container(self._random, self._names["networks"], self._names["volumes"], port)
        yield from self._create("containers", body)
        if self._random.random() < 0.8:
            yield from _action(self._names["containers"][-1], "start")

    def _short_run(self) -> Iterator[Step]:
        name = self._new_name()
        command = ["sh", "-c", f"exit {self._random.choice([0, 3])}"]
        yield self._creation("containers", name, {"Image": bodies.IMAGE, "Cmd": command})
        yield Step("start", "POST", f"/containers/{name}/start")
        yield from _action(name, "wait")
        yield Step("remove-container", "DELETE", f"/containers/{name}")

    def _invalid(self) -> Iterator[Step]:
        kind, body = self._random.choice([(kind, body) for kind in bodies.INVALID for body in bodies.INVALID[kind]])
        name = self._new_name()
        yield self._creation(kind, name, {"Image": bodies.IMAGE} | body if kind == "containers" else body)
        yield _inspection(kind, name)

    def _act(self) -> Iterator[Step]:
        name = self._any("containers")
        plain = ["start", "start", "stop", "restart", "kill", "kill?signal=WINCH", "pause", "unpause"]
        actions = [
            *((action, None) for action in plain),
            ("update", bodies.update(self._random, next(self._numbers))),
            ("exec", {"Cmd": [self._random.choice(["true", "false"])], "AttachStdout": True}),
        ]
        action, body = self._random.choice(actions)
        yield from _action(name, action, body)
        if action == "pause" and self._random.random() < 0.6:
            yield from _action(name, "unpause")

    def _rename(self) -> Iterator[Step]:
        names = self._names["containers"]
        old, new = self._any("containers"), self._new_name()
        yield from _action(old, f"rename?name={new}")
        yield _inspection("containers", new)
        if old in names:
            names[names.index(old)] = new

    def _connect(self) -> Iterator[Step]:
        name, network = self._any("containers"), self._any("networks")
        action = self._random.choice(["connect", "connect", "disconnect"])
        endpoint = {"EndpointConfig": bodies.endpoint(self._random)} if action == "connect" else {}
        yield Step(action, "POST", f"/networks/{network}/{action}", {"Container": name} | endpoint)
        yield _inspection("containers", name)
        yield _inspection("networks", network)

    def _create_again(self) -> Iterator[Step]:
        """Replace a container as an updater does. The player takes the body from the latest inspection."""
        for name in self._names["containers"][-1:]:
            yield _inspection("containers", name)
            yield Step("remove-container", "DELETE", f"/containers/{name}?force=1&v=1")
            yield Step("create-again", "POST", f"/containers/create?name={name}")
            yield from _action(name, "start")

    def _remove(self) -> Iterator[Step]:
        kind = self._random.choice(list(self._names))
        name = self._any(kind)
        yield Step(f"remove-{kind[:-1]}", "DELETE", f"/{kind}/{name}?v=1")
        yield _inspection(kind, name)
        if name in self._names[kind]:
            self._names[kind].remove(name)
        if not self._names["containers"]:
            yield from self._container()

    def _list(self) -> Iterator[Step]:
        kind = self._random.choice(list(self._names))
        filters = [("label", "tier=back"), ("name", self._any(kind)), ("colour", "red")]
        if kind == "containers":
            filters += [("status", "running"), ("status", "exited"), ("exited", "143"), ("ancestor", bodies.IMAGE)]
            filters += [("network", self._any("networks")), ("volume", self._any("volumes"))]
        elif kind == "volumes":
            filters += [("dangling", "true"), ("dangling", "false"), ("driver", "nfs"), ("driver", "local")]
        else:  # Docker 28 calls a network dangling even while a container runs in it
            filters += [("type", "custom"), ("type", "builtin"), ("driver", "bridge"), ("driver", "overlay")]
        for key, value in self._random.sample(filters, 3):
            yield self.listing(kind, **{key: [value]})


def _inspection(kind: str, name: str) -> Step:
    return Step(kind[:-1], "GET", f"/containers/{name}/json" if kind == "containers" else f"/{kind}/{name}")


def _action(name: str, action: str, body: dict | None = None) -> Iterator[Step]:
    yield Step(action.partition("?")[0], "POST", f"/containers/{name}/{action}", body)
    yield _inspection("containers", name)
