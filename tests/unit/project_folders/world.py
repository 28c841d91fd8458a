"""Real checkouts, the real client and manager, and simulated nodes that put real files into their volumes."""

import os
import shutil
import subprocess

import pytest
import yaml
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.compose.load import load
from swarm_api.control_pb2 import RemoveStackRequest, StackChange
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.project import deploy
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_RUNNING, TASK_STATE_STARTING
from swarm_manager.core.overview.project_files import file_problems
from swarm_worker.tasks.project_folders import fill_folders, with_folder_volumes
from swarm_worker.tasks.runtime import RefusedError
from swarm_worker.volumes.sent_list import LIST_NAME, FolderVolume, may_be_deleted

from tests.unit.core.simulated import FakeWorker, report
from tests.unit.served_cluster import ServedCluster, Server, on_loop

DATABASE = "SQLite format 3\0"
LARGE = "too large for a deploy"
BROKEN = "no task starts with this file"


def change(folder, files):
    """Write these files, and delete those that have None."""
    for name, text in files.items():
        path = folder / name
        if text is not None:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        elif path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)


def files_in(folder):
    paths = (path for path in folder.rglob("*") if path.is_file() and ".git" not in path.parts)
    wanted = (path for path in paths if path.name not in (LIST_NAME, ".gitignore", "compose.yaml", "exchange.json"))
    return {str(path.relative_to(folder)): _text_of(path) for path in wanted}


def _text_of(file):
    return LARGE if file.stat().st_size > MAX_ARCHIVE_BYTES else file.read_text()


def bind(source, target, whose, read_only=False):
    """Return a mount in the long form, with `whose` as its `x-files`."""
    keys = {"x-files": whose, "read_only": read_only}
    return {"type": "bind", "source": source, "target": target} | {key: value for key, value in keys.items() if value}


def is_unchanged(response):
    return all(one.action == StackChange.ACTION_UNCHANGED for one in response.changes)


class Checkout:
    def __init__(self, folder, services, ignored):
        """Without `ignored` it is not a repository."""
        self.folder, self._has_git = folder, ignored is not None
        folder.mkdir()
        self.compose(services)
        if self._has_git:
            self.git("init", "--template=")
            change(folder, {".gitignore": "\n".join(ignored)})

    def compose(self, services):
        complete = {name: {"image": "app", **keys} for name, keys in services.items()}
        change(self.folder, {"compose.yaml": yaml.safe_dump({"services": complete})})

    def git(self, *arguments):
        subprocess.run(["git", "-C", self.folder, *arguments], check=True, capture_output=True)

    def edit(self, files):
        change(self.folder, files)
        if self._has_git:
            self.git("add", "--all")
        return self


class _Worker(FakeWorker):
    def __init__(self, node_id, root):
        super().__init__(node_id)
        self._root = root
        self._filled = {}  # by task: the orders that it has followed
        self._said = {}

    def folder(self, volume):
        path = self._root / volume / "_data"
        path.mkdir(parents=True, exist_ok=True)
        return path

    def folders(self, task):
        mounts = with_folder_volumes(task, NodeDescription()).spec.container.mounts
        return {one.target: self.folder(one.source) for one in mounts if one.source and not os.path.isabs(one.source)}

    def _next(self, task, state):
        after = super()._next(task, state)
        if after != TASK_STATE_RUNNING:
            return after
        orders = str(getattr(task, "folders", ""))
        if self._filled.get(task.id) != orders:
            is_start = task.id not in self._filled
            try:
                fill_folders(
                    task, NodeDescription(), self._content, lambda name: str(self.folder(name)), is_start=is_start
                )
            except RefusedError:
                return TASK_STATE_FAILED
            self._filled[task.id] = orders
        texts = (text for folder in self.folders(task).values() for text in files_in(folder).values())
        return TASK_STATE_FAILED if state == TASK_STATE_STARTING and BROKEN in texts else after

    def _content(self, key):
        return self.assignments[key].config.data

    def step(self):
        reports = {one.task_id: one for one in super().step()}
        running = [task for task in self.tasks() if self.states.get(task.id) == TASK_STATE_RUNNING]
        for task in running:
            written = [target for target, path in self.folders(task).items() if FolderVolume(target, path).is_written()]
            if self._said.get(task.id) != written:
                self._said[task.id] = written
                container = reports.setdefault(task.id, report(task.id, TASK_STATE_RUNNING)).status.container
                container.written_binds.extend(written)
        used = {path for task in running for path in self.folders(task).values()}
        for path in filter(may_be_deleted, set(self._root.glob("*/_data")) - used):
            shutil.rmtree(path.parent)
        return list(reports.values())


class World:
    """The project `shop` on three nodes."""

    def __init__(self, root):
        self.root = root
        self.cluster = ServedCluster()
        self.cluster.add_node("n2")
        self.cluster.add_node("n3")
        self.workers = {name: _Worker(name, root / name) for name in ("n1", "n2", "n3")}
        self.cluster.core.workers.update(self.workers)
        self.cluster.nodes.volume_folder = lambda node, volume: self.workers[node].folder(volume)
        for name in self.workers:
            on_loop(self.cluster.core.connect, name)
        self.address = f"unix:{root}/m.sock"
        self._server = Server(self.cluster, self.address)
        self.client = Client(Access((Endpoint(self.address),)), budget_s=60)

    def close(self):
        self.client.close()
        self._server.stop()

    def checkout(self, name, files, ignored=None, mount=".:/app", **keys):
        return Checkout(self.root / name, {"web": {"volumes": [mount], **keys}}, ignored).edit(files)

    def project(self, checkout):
        return load([str(checkout.folder / "compose.yaml")], name="shop")

    def up(self, checkout, **options):
        response = deploy(self.client, self.project(checkout), **options)
        self.cluster.run(120)
        return response

    def rollback(self):
        response = self.client.stacks.rollback("shop")
        self.cluster.run(120)
        return response

    def down(self, **options):
        self.client.connection.call(lambda stub: stub.RemoveStack, RemoveStackRequest(id="shop", **options))
        self.cluster.run(120)

    def folder(self, target="/app", service="web", replica=0):
        task = self.cluster.running(f"shop_{service}")[replica]
        return self.workers[task.node_id].folders(task)[target]

    def files(self, target="/app", service="web"):
        return files_in(self.folder(target, service))

    def write(self, files, target="/app"):
        """Change files as a container does."""
        change(self.folder(target), files)
        self.cluster.run(120)

    def refusal(self, checkout, **options):
        """Return why the deploy is refused, which must have changed nothing."""
        services = dict(self.cluster.snapshot.services)
        with pytest.raises(ClientError, match="so nothing was changed") as refused:
            self.up(checkout, **options)
        assert dict(self.cluster.snapshot.services) == services
        return str(refused.value)


def write_at_next_start(monkeypatch, folder, files):
    """Change files as a container does that stops after a deploy was checked."""
    fill, due = fill_folders, [files]

    def write_and_fill(*arguments, is_start):
        if is_start and due:
            change(folder, due.pop())
        fill(*arguments, is_start=is_start)

    monkeypatch.setattr(f"{__name__}.fill_folders", write_and_fill)


def problems(world):
    return {one.kind: one.reason for one in file_problems(world.cluster.snapshot, world.cluster.service("shop_web"))}


def set_aside(world):
    found = files_in(world.folder().with_name("removed"))
    return {path.partition("/")[2]: text for path, text in found.items() if "/" in path}


def make_large(path):
    path.parent.mkdir(exist_ok=True)
    path.touch()
    os.truncate(path, MAX_ARCHIVE_BYTES + 1)
