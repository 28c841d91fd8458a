"""A slot that has written a folder starts only with those files. The world checks every start against the disks."""

from itertools import product

import pytest
from swarm_api.control_pb2 import (
    CreateServiceRequest,
    DeleteVolumesRequest,
    PreviewNodeChangesRequest,
    UpdateServiceRequest,
)
from swarm_api.naming import STACK_LABEL
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_PAUSE
from swarm_manager.core.state.objects import copy_of

from tests.data_safety.container_run import ContainerRun, binding
from tests.data_safety.folder_ways import LONG, PATH, WAYS, Stack, deploy, hosts_of, make_everywhere, take
from tests.data_safety.remedies import with_availability
from tests.data_safety.run import seeded_run

pytestmark = pytest.mark.rest

TEMPLATE = "/srv/db{{.Task.Slot}}"
STATES = ("empty everywhere", "files everywhere", "files on one", "only on one")
EVENTS = (
    "drain HOME; activate HOME",
    "drain HOME +4; failover 1; activate HOME",
    "cut HOME; heal HOME",
    "pause; reboot HOME; activate HOME; docker-restart db",
    "pause; update; activate HOME",
    "remove; pause; bring; activate HOME",
    "pause; rename; activate HOME",
)


@pytest.fixture
def run():
    with seeded_run(0, ContainerRun) as started:
        make_everywhere(started)
        yield started


def is_possible(case):
    """A node that lacks the path rejects a bind that does not create it, and the model's engine rejects nothing."""
    way, state = case
    return state != "only on one" or way not in ("long form", "with backups", "--mount")


def prepare(run, state):
    if state != "only on one":
        make_everywhere(run)
    for name, host in run.world.hosts.items():
        if state == "files everywhere" or (name == "n2" and state != "empty everywhere"):
            host.make(PATH).rows.add("seed")


def play(run, way, source, event, home):
    """`pause` makes every other node the scheduler's choice."""
    node = run.world.snapshot.nodes[run.world.hosts[home].node_id]
    acts = {
        "pause": lambda: run.request(with_availability(node, NODE_AVAILABILITY_PAUSE)),
        "update": lambda: way.bring(run, source, image="newer"),
        "remove": lambda: way.remove(run),
        "bring": lambda: way.bring(run, source),
        "rename": lambda: way.bring(run, source, name="newdb"),
    }
    for step in event.replace("HOME", home).split("; "):
        if step in acts:
            acts[step]()
            run.world.settle()
        else:
            take(run, step)


@pytest.mark.parametrize(("way", "state"), list(filter(is_possible, product(WAYS, STATES))))
def test_it_never_starts_without_its_files(way, state):
    for seed, event in enumerate(EVENTS):
        check(WAYS[way], PATH, state, event, "start", seed)


@pytest.mark.parametrize("way", ["short form", "--mount"])
@pytest.mark.parametrize("event", [*(event for event in EVENTS[:-1] if "cut" not in event), "rename"])
def test_nor_if_it_saves_only_as_it_stops(way, event):
    check(WAYS[way], PATH, "empty everywhere", event, "exit", 0)


@pytest.mark.parametrize("way", ["short form", "--mount"])
@pytest.mark.parametrize("event", EVENTS[:-1])
def test_nor_with_a_template_in_its_path(way, event):
    check(WAYS[way], TEMPLATE, "empty everywhere", event, "start", 0)


def check(way, source, state, event, writes_at, seed):
    with seeded_run(seed, ContainerRun) as run:
        try:
            run.world.writes_at = writes_at
            prepare(run, state)
            way.bring(run, source)
            run.world.settle()
            (home,) = hosts_of(run)
            play(run, way, source, event, home)
            is_refused = way is WAYS["container"] and event in EVENTS[-2:]  # Docker's clients wait for no node
            assert len(hosts_of(run)) == (0 if is_refused else 1)
        except AssertionError as error:
            error.add_note(f"{state}; {event}")
            raise


def drain_warnings(run, home):
    node = run.world.snapshot.nodes[run.world.hosts[home].node_id]
    preview = PreviewNodeChangesRequest(updates=[with_availability(node, NODE_AVAILABILITY_DRAIN)])
    return " ".join(run.request(preview).stranded)


def fails_over(run):
    (home,) = hosts_of(run)
    run.world.written.clear()
    take(run, f"cut {home}")
    return bool(hosts_of(run))


def stated(keys):
    return Stack(f"{{{LONG}, {keys}}}")


@pytest.mark.parametrize("way", ["short form", "long form", "--mount"])
def test_an_unwritten_folder_holds_nothing(run, way):
    run.world.writes_at = "never"
    WAYS[way].bring(run, PATH)
    run.world.settle()
    assert fails_over(run)


def test_a_drain_names_the_folder(run):
    WAYS["long form"].bring(run, PATH)
    assert f"Folder {PATH} stays on" in drain_warnings(run, *hosts_of(run))


@pytest.mark.parametrize("keys", ["x-any-node: true", "x-any-node: true, x-backup: true", "x-any-node: true, bind: {}"])
def test_the_way_out_frees_a_slot_that_waits(run, keys):
    WAYS["short form"].bring(run, PATH)
    assert not fails_over(run)
    assert not stated(keys).bring(run, PATH).warnings[1:]
    assert fails_over(run)


def test_so_does_giving_the_folder_up(run):
    WAYS["long form"].bring(run, PATH)
    assert not fails_over(run)
    run.request(DeleteVolumesRequest(volumes=[PATH], force=True))
    run.world.settle()
    assert hosts_of(run)


def test_a_write_that_is_reported_late_brings_the_slot_back(run):
    run.world.writes_at = "never"
    WAYS["long form"].bring(run, PATH)
    (home,) = hosts_of(run)
    assert fails_over(run)
    host = run.world.hosts[home]
    host.write(*host.running(), "late")
    take(run, f"heal {home}")
    assert hosts_of(run) == [home]


@pytest.mark.parametrize("mount", [f"'{PATH}:/d'", f"{{{LONG.replace('SOURCE', PATH)}}}"])
def test_services_that_share_an_empty_folder_see_the_same_files(run, mount):
    deploy(run, {"db": mount, "reader": f"'{PATH}:/d:ro'"})
    assert hosts_of(run, "reader") == hosts_of(run)


@pytest.mark.parametrize("state", ["empty everywhere", "files everywhere"])
@pytest.mark.parametrize("read", [PATH, "/srv"])
@pytest.mark.parametrize("order", ["db one two", "one db two", "one two db"])
def test_so_do_those_that_docker_s_client_creates_one_by_one(run, order, read, state):
    prepare(run, state)
    run.world.writes_at = "never"
    for name in order.split():
        spec = binding(f"shop_{name}", PATH if name == "db" else f"{read}:ro")
        spec.annotations.labels[STACK_LABEL] = "shop"
        spec.replicated.replicas = 1
        run.request(CreateServiceRequest(spec=spec))
        run.world.settle()
    (home,) = hosts_of(run)
    assert hosts_of(run, "one") == hosts_of(run, "two") == [home]


def test_a_wider_mount_of_the_same_files_keeps_the_slot(run):
    for host in run.world.hosts.values():
        host.make("/srv/settings").rows.add("seed")
    deploy(run, {"db": f"'{PATH}:/d/db1'"})
    run.world.writes_at = "never"
    deploy(run, {"db": "'/srv:/d'"})
    assert not fails_over(run)


def test_a_reader_of_the_folder_around_goes_with_the_writer(run):
    deploy(run, {"db": f"'{PATH}:/d'", "reader": "'/srv:/d:ro'"})
    assert hosts_of(run, "reader") == hosts_of(run)


def test_so_it_does_if_all_nodes_have_files_there(run):
    run.world.writes_at = "never"
    for host in run.world.hosts.values():
        host.make(PATH).rows.add("seed")
    deploy(run, {"db": f"'{PATH}:/d'", "reader": "'/srv:/d:ro'"})
    assert hosts_of(run, "reader") == hosts_of(run)


def test_a_folder_that_its_user_has_copied_to_another_node_holds_the_slot_there(run):
    WAYS["--mount"].bring(run, PATH)
    run.world.settle()
    (home,) = hosts_of(run)
    target = min(set(run.world.hosts) - {home})
    run.world.hosts[target].make(PATH).rows |= run.world.hosts[home].rows_below(PATH)
    run.world.writes_at = "never"
    spec = copy_of(run.world.service("db").spec)
    for constraints in ([f"node.hostname=={target}"], []):
        spec.task.placement.constraints[:] = constraints
        run.request(UpdateServiceRequest(id="db", spec=spec, allow_mount_changes=True))
        run.world.settle()
    assert hosts_of(run) == [target]
    assert not fails_over(run)


def test_turning_backups_off_gives_up_no_files(run):
    WAYS["with backups"].bring(run, PATH)
    stated("x-backup: false").bring(run, PATH)
    assert not fails_over(run)


def test_a_mount_that_begins_without_backups_stays_with_its_files(run):
    assert "x-any-node" not in " ".join(stated("x-backup: false").bring(run, PATH).warnings)
    assert not fails_over(run)


def without_backups_before_finalize(run):
    cluster = copy_of(run.world.snapshot.cluster)
    cluster.version = "0.7"
    run.world.put(cluster)
    return stated("x-backup: false")


def as_of_0_4(run):
    cluster = copy_of(run.world.snapshot.cluster)
    cluster.services_of_0_4_until.FromSeconds(2**33)
    run.world.put(cluster)
    return WAYS["short form"]


@pytest.mark.parametrize("earlier", [as_of_0_4, without_backups_before_finalize])
class TestWhatFailedOverBefore:
    def test_still_does_with_a_warning(self, run, earlier):
        way = earlier(run)
        way.bring(run, PATH)
        assert "x-any-node" in " ".join(way.bring(run, PATH).warnings)
        assert "x-any-node" in drain_warnings(run, *hosts_of(run))
        assert fails_over(run)

    def test_stays_once_its_user_follows_the_advice(self, run, earlier):
        earlier(run).bring(run, PATH)
        reply = stated("x-any-node: false, x-backup: false").bring(run, PATH)
        assert "x-any-node" not in " ".join(reply.warnings)
        assert not fails_over(run)
