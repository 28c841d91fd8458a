"""`import` on documents like Docker's; tests/e2e/test_import.py moves a real Swarm."""

import shlex
from pathlib import Path

import pytest
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load
from swarm_api.specs_pb2 import ServiceSpec
from swarm_cli.errors import CliError
from swarm_cli.importing.folder import Written, require_new, write_folder
from swarm_cli.importing.stacks import translate
from swarm_cli.importing.survey import Engine, Json, Survey, read_survey

DATA = {"Type": "volume", "Source": "shop_data", "Target": "/data"}


def swarm_with(container: Json, *nodes: str, **task: Json) -> Survey:
    """Return two nodes and the service shop_db, with a task on each of `nodes`."""
    survey = Survey({name: Engine("", {"Name": name}) for name in ("n1", "n2")})
    for name, role in (("n1", "manager"), ("n2", "worker")):
        survey.nodes[f"id-{name}"] = {
            "ID": f"id-{name}",
            "Description": {"Hostname": name},
            "Spec": {"Role": role, "Availability": "active"},
            "Status": {"State": "ready", "Addr": name},
        }
    spec = {
        "Name": "shop_db",
        "Labels": {"com.docker.stack.namespace": "shop"},
        "Mode": {"Replicated": {"Replicas": len(nodes)}},
        "TaskTemplate": {"ContainerSpec": {"Image": "db", **container}, **task},
    }
    survey.services = [{"ID": "db", "Spec": spec}]
    running = {"DesiredState": "running", "CreatedAt": "1", "Status": {"ContainerStatus": {"ContainerID": "c"}}}
    survey.tasks["db"] = [running | {"Slot": slot, "NodeID": f"id-{node}"} for slot, node in enumerate(nodes, 1)]
    return survey


def write(survey: Survey, parent: Path) -> Written:
    return write_folder(parent / "out", survey, translate(survey), with_secrets=False)


def deployed(survey: Survey, parent: Path, stack: str = "shop") -> list[ServiceSpec]:
    assert not write(survey, parent).missing
    return list(convert(load([str(parent / "out" / stack / "compose.yaml")]), stack).request.services)


def test_text_stays_text(tmp_path: Path) -> None:
    texts = ["$HOME ${A:-b} $$", "no", "1e3", "0o17", "089", "a\nb: c", "", "\x1b[2J", "ü"]
    env = [f"V{number}={text}" for number, text in enumerate(texts)]
    (spec,) = deployed(swarm_with({"Env": env, "Args": texts}, "n1"), tmp_path)
    assert (spec.task.container.env, spec.task.container.args) == (env, texts)


def test_the_report_names_a_database_port_that_will_be_closed(tmp_path: Path) -> None:
    survey = swarm_with({}, "n1")
    survey.services[0]["Endpoint"] = {"Ports": [{"TargetPort": 5432, "PublishedPort": 15432}]}
    assert "port 15432 will answer only on 127.0.0.1" in write(survey, tmp_path).report


def test_a_label_is_one_word_of_its_command(tmp_path: Path) -> None:
    survey = swarm_with({}, "n1")
    survey.nodes["id-n2"]["Spec"]["Labels"] = {"rack": "it's; $(here)"}
    (line,) = (line for line in write(survey, tmp_path).report.splitlines() if "--label-add" in line)
    assert shlex.split(line)[3:] == ["--label-add=rack=it's; $(here)", "n2"]


@pytest.mark.parametrize(
    ("mount", "nodes", "constraints"),
    [
        (DATA, ["n2"], ["node.hostname==n2"]),
        (DATA, ["n1", "n2"], ["node.labels.data.shop_db==true"]),
        (DATA, [], ["node.labels.data.shop_db==true"]),
        (DATA | {"VolumeOptions": {"DriverConfig": {"Options": {"type": "nfs"}}}}, ["n2"], []),
        (DATA | {"Type": "bind", "Source": "/srv/db"}, ["n2"], ["node.hostname==n2"]),
        (DATA | {"Type": "bind", "Source": "/etc/localtime"}, ["n2"], []),
    ],
)
def test_local_data_hold_a_service(tmp_path: Path, mount: Json, nodes: list[str], constraints: list[str]) -> None:
    (spec,) = deployed(swarm_with({"Mounts": [mount]}, *nodes), tmp_path)
    assert spec.task.placement.constraints == constraints
    assert spec.task.container.mounts[0].source == mount["Source"]


def test_each_slot_keeps_its_volume_and_node(tmp_path: Path) -> None:
    specs = deployed(swarm_with({"Mounts": [DATA | {"Source": "d{{.Task.Slot}}"}]}, "n2", "n1"), tmp_path)
    found = [(spec.task.container.mounts[0].source, *spec.task.placement.constraints) for spec in specs]
    assert found == [("d1", "node.hostname==n2"), ("d2", "node.hostname==n1")]


def test_a_node_id_becomes_its_name(tmp_path: Path) -> None:
    (spec,) = deployed(swarm_with({}, "n1", Placement={"Constraints": ["node.id != id-n2"]}), tmp_path)
    assert spec.task.placement.constraints == ["node.hostname!=n2"]


def test_projects_of_one_name_stay_apart(tmp_path: Path) -> None:
    labels = {"project": "shop", "service": "db", "config-hash": "1"}
    container = {
        "Id": "c", "Name": "/shop-db-1", "Created": "1", "Image": "i", "State": {"Running": True},
        "Config": {"Image": "db", "Labels": {f"com.docker.compose.{key}": value for key, value in labels.items()}},
        "HostConfig": {"NetworkMode": "shop_default"},
        "Mounts": [{"Type": "volume", "Name": "shop_data", "Destination": "/data", "RW": True}],
        "NetworkSettings": {"Networks": {"shop_default": {}}},
    }  # fmt: skip
    networks = {"shop_default": {"Name": "shop_default", "Scope": "local"}}
    survey = Survey({name: Engine("", {"Name": name}, {"c": container}, networks=networks) for name in ("n1", "n2")})
    (spec,) = deployed(survey, tmp_path, "shop-n2")
    assert spec.task.networks[0].target == "shop_default-n2"
    assert spec.task.container.mounts[0].source == "shop_data-n2"
    assert spec.task.placement.constraints == ["node.hostname==n2"]


@pytest.mark.parametrize("is_own", [True, False])
def test_an_option_that_would_refuse_the_deploy_is_named_before_the_move(tmp_path: Path, is_own: bool) -> None:
    labels = {"com.docker.compose.project": "shop", "com.docker.compose.service": "db"}
    container = {
        "Id": "c", "Name": "/shop-db-1", "Created": "1", "Image": "i", "State": {"Running": True},
        "Config": {"Image": "db", "Labels": labels | {"com.docker.compose.config-hash": "1"}},
        "HostConfig": {"NetworkMode": "shop_default"},
        "Mounts": [],
        "NetworkSettings": {"Networks": {"shop_default": {}}},
    }  # fmt: skip
    options = {"com.docker.network.bridge.host_binding_ipv4": "127.0.0.1"}
    network = {"Name": "shop_default", "Scope": "local", "Labels": labels if is_own else {}, "Options": options}
    networks = {"shop_default": network}
    survey = Survey({"n1": Engine("", {"Name": "n1"}, {"c": container}, networks=networks)})
    (problem,) = write(survey, tmp_path).missing
    assert "ports would answer on all addresses" in problem


def test_what_is_lacking_is_named(tmp_path: Path) -> None:
    secret = {"SecretName": "key", "File": {"Name": "key", "Mode": 0o400}}
    survey = swarm_with({"Secrets": [secret], "Privileges": {"SELinuxContext": {"User": "u"}}}, "n2")
    del survey.engines["n2"]
    written = write(survey, tmp_path)
    unread, lacking = written.missing
    assert "n2 was not read" in unread
    assert "secrets/key" in lacking
    assert "SELinuxContext.User has no equivalent" in written.report
    assert not (tmp_path / "out/secrets/key").exists()
    assert (tmp_path / "out").stat().st_mode & 0o077 == 0


def test_bad_folders_and_a_missing_docker_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(CliError, match="exists already"):
        require_new(tmp_path)
    with pytest.raises(CliError, match="cannot be written"):
        write(swarm_with({}, "n1"), tmp_path / "absent")
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(CliError, match="no 'docker' command"):
        read_survey([""])
