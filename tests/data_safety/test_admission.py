"""Each guard of the admission, through each way in.

The services of Docker's API are `CreateService` and `UpdateService`, and so is the job of `run`.
"""

import re
from pathlib import Path

import pytest
import swarm_manager
from swarm_api.containers_pb2 import RunStart
from swarm_api.control_pb2 import CreateNetworkRequest, CreateServiceRequest, DeployStackRequest, UpdateServiceRequest
from swarm_api.standalone_pb2 import CreateContainerRequest, SetContainerRunRequest
from swarm_api.types_pb2 import Mount
from swarm_manager.control.one_off_specs import one_off_spec
from swarm_manager.errors import RefusedError

from tests.data_safety.container_run import ContainerRun, binding
from tests.data_safety.run import seeded_run
from tests.data_safety.test_container_folders import node_of, put_files, take

NAME = "shop_app"


@pytest.fixture
def run():
    with seeded_run(0, ContainerRun) as started:
        yield started


def container(run, spec):
    created = run.request(CreateContainerRequest(spec=spec))
    run.request(SetContainerRunRequest(container=NAME))
    return created


def service(run, spec):
    return run.request(CreateServiceRequest(spec=spec))


def update(run, spec):
    service(run, app())
    return run.request(UpdateServiceRequest(id=NAME, spec=spec))


def stack(run, spec):
    return run.request(DeployStackRequest(name="shop", services=[spec]))


WAYS = {
    CreateContainerRequest: container,
    CreateServiceRequest: service,
    UpdateServiceRequest: update,
    DeployStackRequest: stack,
}
each_way = pytest.mark.parametrize("way", WAYS.values())


def app(*binds, constraint=""):
    spec = binding(NAME, *binds, constraint=constraint)
    spec.replicated.replicas = 1
    return spec


def said(run, way, spec):
    """Return the warnings or the refusal."""
    try:
        return " ".join(way(run, spec).warnings)
    except RefusedError as error:
        return str(error)


@each_way
def test_it_runs_where_its_files_are_and_so_does_its_one_off_task(run, way):
    put_files(run, "/site", "n3")
    take(run, "leftover n1 /site; leftover n2 /site")
    way(run, app("/site"))
    job = service(run, one_off_spec(run.world.service(NAME).spec, RunStart())).service
    run.world.settle()
    assert node_of(run, NAME) == "n3"
    (task,) = run.world.snapshot.tasks_of_service(job.id).values()
    assert task.node_id == run.world.hosts["n3"].node_id


@each_way
def test_no_folder_is_made_while_the_node_with_the_data_is_down(run, way):
    take(run, "run-rm /data; cut n1")
    said(run, way, app("/data"))
    run.world.settle()
    assert [name for name, host in run.world.hosts.items() if "/data" in host.disk] == ["n1"]


@each_way
@pytest.mark.parametrize(
    ("steps", "spec", "words"),
    [
        ("run-rm /a", app("/a", constraint="node.hostname==n2"), "not that of n1"),
        ("compose-up a /a; compose-up b /b", app("/a", "/b"), "/a is on n1; /b is on n2"),
        ("cut n3", app("/a"), "n3 did not answer"),
        ("run-rm /a; node-rm n1", app("/a"), "removed"),
    ],
)
def test_it_says_what_it_does_not_get(run, way, steps, spec, words):
    take(run, steps)
    assert words in said(run, way, spec)


@each_way
def test_it_follows_a_volume(run, way):
    first, second = binding("db", constraint="node.hostname==n3"), app("/new")
    for spec in (first, second):
        spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="rows", target="/rows")
    run.request(CreateContainerRequest(spec=first))
    run.world.settle()
    way(run, second)
    run.world.settle()
    assert node_of(run, NAME) == "n3"


@each_way
def test_an_address_outside_the_network_is_named(run, way):
    run.request(CreateNetworkRequest(spec={"annotations": {"name": "net"}, "attachable": True}))
    run.world.settle()
    spec = app()
    spec.task.networks.add(target="net", addresses=["192.0.2.9"])
    assert "192.0.2.9" in said(run, way, spec)


def test_a_rollback_that_hides_data_needs_consent(run):
    update(run, app("/data"))
    run.world.settle()
    with pytest.raises(RefusedError, match="in place of the node's /data"):
        run.request(UpdateServiceRequest(id=NAME, rollback=True, allow_mount_changes=False))


def test_every_request_with_a_spec_is_among_the_ways():
    protos = Path(swarm_manager.__file__).parents[2].glob("proto/swarm_api/*.proto")
    text = "".join(proto.read_text() for proto in protos)
    requests = re.findall(r"^message (\w+Request) \{\n(.*?)^\}", text, re.MULTILINE | re.DOTALL)
    with_spec = {name for name, body in requests if re.search(r"\b(Service|Task|Container)Spec \w+ =", body)}
    assert with_spec == {request.__name__ for request in WAYS}


def test_no_handler_commits_past_the_admission():
    root = Path(swarm_manager.__file__).parent
    sources = (path for folder in ("control", "relay", "http") for path in (root / folder).rglob("*.py"))
    committing = {str(path.relative_to(root)) for path in sources if ".propose(" in path.read_text()}
    without_specs = {"control/audit.py", "relay/image_checks.py"}  # they store records, and what registries have said
    assert committing == {"control/writes.py", *without_specs}
