"""The unwritten volume of a project's folder goes with its last container, however that one is removed."""

import shutil
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from swarm_worker.engine.calls import containers
from swarm_worker.engine.removal import remove_container, sweep_unwritten
from swarm_worker.tasks.runtime import NotFoundError, RefusedError

from tests.unit.project_folders.test_filling import PROJECT, Node

VOLUME = "shop_conf-01234567.89abcdef"


class Engine:
    """Stands for `DockerApi` and its client. It has one volume, with a project's files."""

    def __init__(self, root):
        self.node = Node(root)
        self.node.start(PROJECT)
        self.name = VOLUME
        self.containers = {"first"}

    @property
    def has_volume(self):
        return self.node.folder.exists()

    @contextmanager
    def call(self, _timeout_s):
        yield self

    def inspect_container(self, container_id):
        if container_id not in self.containers:
            raise NotFoundError(container_id)
        mount = {"Name": self.name, "Driver": "local", "Source": str(self.node.folder)}
        return {"Config": {}, "State": {"Status": "exited"}, "Mounts": [mount]}

    def remove_container(self, container_id, **_):
        self.containers.remove(container_id)

    def volumes(self, **_):
        return {"Volumes": None if self.containers else [{"Name": self.name, "Mountpoint": str(self.node.folder)}]}

    def remove_volume(self, _name):
        if self.containers:
            raise RefusedError("volume is in use")
        shutil.rmtree(self.node.folder.parent)


async def by_its_task(engine, container_id):
    remove_container(engine, container_id, force=True)


async def by_a_move(engine, container_id):
    await containers.remove(SimpleNamespace(api=engine), container_id)


async def by_another_program(engine, container_id):
    engine.remove_container(container_id)
    sweep_unwritten(engine)


@pytest.fixture
def engine(tmp_path):
    return Engine(tmp_path)


@pytest.fixture(params=[by_its_task, by_a_move, by_another_program])
def remove(request):
    return request.param


async def test_it_goes_with_the_last_container(engine, remove):
    engine.containers.add("second")
    await remove(engine, "first")
    assert engine.has_volume
    await remove(engine, "second")
    assert not engine.has_volume


async def test_a_write_that_no_one_has_noticed_keeps_it(engine, remove):
    engine.node.write("db", "rows")
    await remove(engine, "first")
    assert engine.has_volume


async def test_one_that_the_managers_know_stays(engine, remove):
    engine.node.folder.with_name("raftswarm.cluster").symlink_to("id")
    await remove(engine, "first")
    assert engine.has_volume


async def test_a_volume_of_another_name_stays(engine, remove):
    engine.name = "shop_conf-01234567"
    await remove(engine, "first")
    assert engine.has_volume


async def test_the_sweep_leaves_the_empty_volume_that_a_move_has_just_made(engine):
    shutil.rmtree(engine.node.folder.parent)
    engine.node.folder.mkdir(parents=True)
    await by_another_program(engine, "first")
    assert engine.has_volume


async def test_a_container_that_is_gone_is_no_error(engine):
    await by_a_move(engine, "another")
