"""One writer, never empty in silence, and always a way out: after any sequence of commands and faults."""

from multiprocessing.pool import Pool

import pytest
from swarm_api.kinds import name_of

from tests.data_safety.release_run import ReleaseRun
from tests.data_safety.run import parse, play, seeded_run
from tests.data_safety.search import check, generate
from tests.sampling import sampled

SEEDS = 80  # `scripts/soak data` tries thousands
RELEASE_SEEDS = 40
CONTAINER_SEEDS = 25

GUEST = "deploy db a 2; drain n1; deploy app a 1; activate n1"  # app.1 shares the copy of db.2
RARE = {
    "two services swap their volumes": "deploy db a 2; deploy app b 3 order=start-first; swap-volumes",
    "and swap back": "deploy db per-slot 1; deploy app a 1 order=start-first; swap-volumes +35; swap-volumes",
    "a container outlives its node": "deploy db a 1; leave-running n1; join n1",
    "a cut node is removed and joins again": "deploy db a 1; cut n1; node-rm n1; leave-running n1; join n1",
    "a kept task follows its machine": "deploy db a 1 on_disconnect=keep; cut n1; leave n1; join n1",
    "packed replicas keep apart": "deploy db a 2 strategy=binpack",
    "replicas keep their data through renames": "deploy db a 2; rename db; scale db 4; rename db; rename db",
    "so do those of a guest": f"{GUEST}; rename app; rename db; rename app; rollback",
    "also while the stack is down": f"{GUEST}; down; rename app",
    "or while it mounts another volume": f"{GUEST}; deploy app b 1; rename app; deploy app a 1",
    "slots with a gap are started again": "deploy db none 3; cut n1 +1; scale db 1; deploy db a 1; stop; start",
    "a rebalance leaves data alone": "drain n2; drain n3; deploy db per-slot 1 rebalance=yes; activate n2; drain n1; "
    "scale db 4; activate n1; activate n3",
    "a replica gives up its copy while no node is free": "deploy db a 3; cut n1; follow-advice",
    "a replica inherits the copy of a sibling": "deploy db per-name 3; leave n1; leave n2; deploy app a 3; "
    "node-rm n3; swap-volumes; follow-advice",
    "a backup replaces a dead node": "deploy db a 1; cut n1; stop; rescue n1; start",
}


@pytest.mark.parametrize("seed", sampled(range(SEEDS), short=6, others=pytest.mark.soak))
def test_random_sequences(process: Pool, seed: int) -> None:
    if failure := process.apply(check, (generate(seed), seed)):
        pytest.fail(failure, pytrace=False)


@pytest.mark.parametrize("seed", sampled(range(RELEASE_SEEDS), short=3, others=pytest.mark.soak))
def test_random_releases(process: Pool, seed: int) -> None:
    if failure := process.apply(check, (generate(seed, 8, releases=True), seed)):
        pytest.fail(failure, pytrace=False)


@pytest.mark.parametrize("seed", sampled(range(CONTAINER_SEEDS), short=3, others=pytest.mark.soak))
def test_random_containers(process: Pool, seed: int) -> None:
    if failure := process.apply(check, (generate(seed, 8, containers=True), seed)):
        pytest.fail(failure, pytrace=False)


@pytest.mark.parametrize("name", RARE)
@pytest.mark.rest
def test_sequences_that_few_seeds_find(name: str) -> None:
    for seed in range(2):
        play(parse(RARE[name]), seed)


@pytest.mark.parametrize(
    "steps",
    [
        "release crashes; crash web 2",
        "release unmigrated; service-rollback migrate",
        "release unmigrated; release good; service-rollback web",
        "release crashes; release good; stack-rollback",
        "migrating; release good; migrated",
        "migrating; drain n1; drain n2; drain n3; migrated",
    ],
)
@pytest.mark.rest
def test_everyday_failed_deploys(steps: str) -> None:
    play(parse(f"begin 2 order=stop-first service nothing; {steps}"), 0, ReleaseRun)


def test_a_rollback_starts_no_release_whose_migration_never_ran() -> None:
    play(parse("begin global rebalance=yes job nothing +12; release crashes; stack-rollback"), 22, ReleaseRun)


def test_a_renamed_service_gives_further_slots_their_own_volumes() -> None:
    hosts = play(parse("deploy db a 1; rename db; scale db 3"), 0).world.hosts
    assert [len(host.running()) for host in hosts.values()] == [1, 1, 1]


@pytest.mark.parametrize(
    ("seed", "steps"),
    [
        (103, "deploy db a global on_disconnect=keep; leave n1"),
        (522, "deploy db a 2 rebalance=yes; node-rm n1; node-rm n2; node-rm n3; follow-advice"),
        (555, "deploy db per-name 2 strategy=binpack; leave n1; rename db +38; drain n2; drain n3"),
        (601, "deploy db a global order=start-first; deploy app a 2 order=stop-first; drain n1; rename app"),
        (688, "deploy db image global on_disconnect=keep; cut n3; rescue n3; down"),
        (773, "deploy db image 3 on_disconnect=keep +27; leave n1"),
        (869, "deploy app image 1 order=start-first; rename app +15; node-rm n2"),
        (932, "deploy db per-slot global; deploy app per-slot global"),
        (1381, "deploy db image global strategy=binpack; stop; node-rm n3; node-rm n2; prune n1; node-rm n1"),
    ],
)
def test_races_that_need_their_seed(seed: int, steps: str) -> None:
    play(parse(steps), seed)


def test_a_replica_without_its_copy_takes_a_node_that_the_user_frees() -> None:
    with seeded_run(0) as run:
        for step in parse("deploy db a 3; cut n1; follow-advice; scale db 2"):
            run.take(step)
        (waiting,) = run.remedies.waiting()
        assert "scale down and remove the copy" in waiting.status.err
        run.remedies.insist("swarm-cli volume rm --node n3 a")
        assert [process.task.slot for process in run.world.hosts["n3"].running()] == [1]


def test_a_rename_is_refused_while_it_could_be_that_of_another_service() -> None:
    def names_after(steps: str) -> set[str]:
        return set(map(name_of, play(parse(steps), 0).world.snapshot.services.values()))

    unclear = f"{GUEST}; rename db; down; rename app"
    assert names_after(unclear) == {"s_db1", "s_app"}
    assert names_after(f"{unclear}; up; rename app") == {"s_db1", "s_app1"}


def test_replicas_with_separate_copies_wait_for_nodes_of_their_own() -> None:
    hosts = play(parse("drain n2; drain n3; deploy db a 3"), 0).world.hosts
    assert [len(host.running()) for host in hosts.values()] == [1, 1, 1]


def test_a_service_that_drops_a_shared_volume_does_not_disturb_the_other() -> None:
    hosts = play(parse("deploy db a 1; deploy app a 1; deploy app none 1"), 0).world.hosts
    assert len(hosts["n1"].disk["a"].rows) == 2


@pytest.mark.parametrize("seed", range(3))  # `scripts/soak data --replicas` tries more
def test_random_sequences_with_lost_replicas(process, seed):
    if failure := process.apply(check, (generate(seed, 6, replicas=True), seed)):
        pytest.fail(failure, pytrace=False)
