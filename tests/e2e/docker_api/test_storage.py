"""Saves, sizes and prunes, with a node's plain engine as the oracle."""

import json
import random
import tarfile
from dataclasses import replace

import pytest

from testbed.clients import ENGINE_SOCKET, Docker, newest_docker

pytestmark = pytest.mark.soak

IMAGE = "busybox:local"
KINDS = {"container": "{{.Names}}", "network": "{{.Name}}", "volume": "{{.Name}}", "image": "{{.Repository}}"}


@pytest.fixture
def engine(swarm):
    return Docker(swarm.hosts[3], socket=ENGINE_SOCKET)


def import_image(docker, folder, name, *labels):
    """Make an image of one file of 300 kB, and return its id."""
    (folder / "file").write_bytes(random.Random(f"{name}{labels}").randbytes(300_000))
    with tarfile.open(folder / "files.tar", "w") as archive:
        archive.add(folder / "file", "file")
    return docker("import", "-m", "note", *(f"--change=LABEL {label}" for label in labels), folder / "files.tar", name)


def test_an_engine_loads_what_was_saved_from_several_nodes(swarm, docker, engine, tmp_path):
    ids = {}
    for name, host in (("apart:1", swarm.hosts[0]), ("apart:2", swarm.hosts[2])):
        import_image(replace(engine, host=host), tmp_path, name)
        ids[name] = host.engine.config_digest(name)
    history = ("history", "--format", "{{.Comment}} {{.Size}}", "apart:1")
    assert docker(*history).startswith("note 30")  # the containerd store counts whole blocks
    assert docker(*history) == replace(engine, host=swarm.hosts[0])(*history)
    assert "No such image" in docker.attempt("save", "-o", tmp_path / "saved", "apart", "absent:1").stderr
    docker("save", "-o", tmp_path / "saved", "apart", IMAGE)
    loaded = engine("load", "-q", "-i", tmp_path / "saved")
    assert loaded.splitlines() == [f"Loaded image: {name}" for name in (*ids, IMAGE)]
    assert {name: engine.host.engine.config_digest(name) for name in ids} == ids
    docker("rmi", *ids)


def furnish(docker, folder, side):
    label = f"side={side}"
    for kind in ("volume", "network"):
        docker(kind, "create", "--label", label, f"{side}-idle")
        docker(kind, "create", "--label", label, "--label", "keep", f"{side}-kept")
    docker("volume", "create", "--label", label, "-o", "type=tmpfs", "-o", "device=tmpfs", f"{side}-options")
    import_image(docker, folder, f"{side}-idle", label, "replaced=yes")
    import_image(docker, folder, f"{side}-idle", label)
    import_image(docker, folder, f"{side}-used", label, "keep=yes")
    mount = f"--mount=source={side}-used,target=/data,volume-label={label}"
    docker("create", "--name", f"{side}-kept", mount, f"{side}-used", "none")  # it has the labels of its image
    write = ("sh", "-c", "head -c 70000 /dev/urandom | tee /own /data/file >/anonymous/file")
    anonymous = f"--mount=target=/anonymous,volume-label={label}"
    docker("run", "--name", f"{side}-ended", "--label", label, mount, anonymous, IMAGE, *write)


def names(docker, kind, side):
    everything = ["-a"] if kind == "container" else []
    listed = docker(kind, "ls", *everything, "--filter", f"label=side={side}", "--format", KINDS[kind])
    return sorted(name.partition("-")[2] for name in listed.split())


def bytes_in(size):
    return float(size[:-2]) * {"kB": 1e3, "MB": 1e6}[size[-2:]]


def test_prunes_delete_what_an_engine_deletes(docker, engine, tmp_path):
    sides = {"cluster": docker, "engine": engine}
    for side, client in sides.items():
        furnish(client, tmp_path, side)
    usage = json.loads(docker("system", "df", "-v", "--format", "{{json .}}"))
    assert [row["Size"] for row in usage["Volumes"] if row["Name"] == "cluster-used"] != ["0B"]
    plain = json.loads(engine("system", "df", "-v", "--format", "{{json .}}"))
    (size,) = (row["Size"] for row in plain["Containers"] if row["Names"] == "engine-ended")
    assert size != "0B"
    assert [row["Size"] for row in usage["Containers"] if row["Names"] == "cluster-ended"] == [size]
    foreign = docker("system", "prune", "-af", "--volumes", "--filter", "label=side=engine")
    assert foreign == "Total reclaimed space: 0B"
    freed = {}
    for step in (
        "container --filter=until=1h",
        "container --filter=label!=keep",
        "volume --filter=label!=keep",
        "network --filter=label!=keep",
        "image -a --filter=until=1h",
        "image",
        "image -a",
        "container",
        "volume",
        "network",
        "image --all",
    ):
        kind, *options = step.split()
        for side, client in sides.items():
            output = client(kind, "prune", "-f", f"--filter=label=side={side}", *options)
            freed[side, step] = output.rpartition(" ")[2]
        assert names(docker, kind, "cluster") == names(engine, kind, "engine"), step
        assert (freed["cluster", step] == "0B") == (freed["engine", step] == "0B"), step
    forms = 2 if engine.host.engine.has_containerd_store() else 1  # that store keeps a layer packed and unpacked
    assert 300_000 <= bytes_in(freed["engine", "image"]) <= forms * 310_000
    assert 4 * 300_000 <= bytes_in(freed["cluster", "image"]) <= 4 * forms * 320_000  # on four nodes
    for side, client in sides.items():
        client("volume", "rm", f"{side}-options")


@pytest.mark.parametrize("has_buildx", [True, False])
def test_a_prune_of_the_build_cache_leaves_the_nodes_own_builds(swarm, docker, engine, has_buildx):
    docker = Docker(docker.host, newest_docker(), has_buildx=has_buildx)

    def cached(word):
        caches = (replace(engine, host=host)("system", "df", "-v", "--format", "{{json .}}") for host in swarm.hosts)
        return any(word in cache for cache in caches)

    recipe = f"FROM {IMAGE}\nRUN echo WORD >/word\nRUN echo WORD >/other\n"
    Docker(engine.host, newest_docker(), socket=ENGINE_SOCKET)(
        "build", "-", stdin=recipe.replace("WORD", "of-the-node")
    )
    docker("rmi", docker("build", "-q", "-", stdin=recipe.replace("WORD", "of-the-cluster")))
    docker("builder", "prune", "-af", "--filter", "until=1h")
    assert cached("of-the-cluster")
    assert docker("builder", "prune", "-af").split()[-1] != "0B"
    assert (cached("of-the-cluster"), cached("of-the-node")) == (False, True)


def test_containers_find_the_folder_that_one_node_has(swarm, docker):
    swarm.hosts[3].run(["sh", "-ec", "mkdir /var/lib/site; echo hello > /var/lib/site/index"])
    swarm.hosts[0].run(["mkdir", "/var/lib/site"])
    for bind in ("/var/lib/site/:/site", "/var/lib/site/index:/site/index:ro"):
        assert docker("run", "--rm", "-v", bind, "busybox:local", "cat", "/site/index").strip() == "hello"
    swarm.cli("volume", "rm", "--force", "/var/lib/site", "/var/lib/site/index")
