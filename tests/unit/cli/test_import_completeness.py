"""Each setting that differs from Docker's default is in the imported file or in the report."""

from copy import deepcopy

import pytest
from swarm_cli.importing.survey import Engine, Survey
from swarm_cli.importing.workload import put

from tests.unit.cli.test_import import deployed, swarm_with, write

ENDPOINT = "NetworkSettings.Networks.shop_default."
VOLUME = {"Type": "volume", "Name": "data", "Destination": "/data", "RW": True}
FOLDER = {"Type": "bind", "Source": "/srv/data", "Destination": "/data", "RW": True}


def container(service):
    labels = {"project": "shop", "service": service, "config-hash": "1"}
    return {
        "Id": service,
        "Name": f"/shop-{service}-1",
        "Created": "1",
        "Image": "i",
        "State": {"Running": True},
        "Config": {"Image": "app", "Labels": {f"com.docker.compose.{key}": value for key, value in labels.items()}},
        "HostConfig": {"NetworkMode": "shop_default", "MaskedPaths": ["/proc/kcore"]},
        "Mounts": [],
        "NetworkSettings": {"Networks": {"shop_default": {"IPAddress": "172.18.0.2"}}},
    }


@pytest.fixture
def engine():
    network = {"Name": "shop_default", "EnableIPv6": True, "IPAM": {"Driver": "default", "Config": []}}
    return Engine(
        "",
        {"Name": "n1"},
        {name: container(name) for name in ("db", "web")},
        images={"i": {"RepoTags": ["app:latest"], "Config": {"Env": ["DEBUG=1"]}}},
        networks={"shop_default": network},
    )


def written_text(survey, folder):
    folder.mkdir()
    return write(survey, folder).report + (folder / "out/shop/compose.yaml").read_text()


@pytest.mark.parametrize(
    ("path", "value", "shown"),
    [
        ("Config.StopTimeout", 0, "stop_grace_period: 0s"),
        ("Config.Env", ["DEBUG"], "DEBUG"),
        ("Config.Image", "other:1", "no longer has the name other:1"),
        ("HostConfig.MemorySwappiness", 0, "mem_swappiness: 0"),
        ("HostConfig.Init", False, "init: false"),
        ("HostConfig.MaskedPaths", [], "systempaths=unconfined"),
        ("Mounts", [VOLUME | {"Mode": "z,nocopy"}], "nocopy: true"),
        ("Mounts", [FOLDER | {"Mode": "rw,Z"}], "selinux: Z"),
        ("State.Paused", True, "is paused"),
        (ENDPOINT + "GwPriority", 3, "GwPriority"),
        (ENDPOINT + "DriverOpts", {"ifname": "lan"}, "DriverOpts.ifname"),
        (ENDPOINT + "OfALaterEngine", "x", "OfALaterEngine"),
    ],
)
def test_a_setting_of_a_container_is_kept_or_named(engine, tmp_path, path, value, shown):
    survey = Survey({"n1": engine})
    assert shown not in written_text(survey, tmp_path / "plain")
    put(engine.containers["web"], path, value)
    assert shown in written_text(survey, tmp_path / "set")


@pytest.mark.parametrize(
    ("path", "value", "shown"),
    [
        ("IPAM.Driver", "dhcp", "IPAM.Driver"),
        ("IPAM.Config", [{"Subnet": "10.9.0.0/24", "AuxiliaryAddresses": {"printer": "10.9.0.5"}}], "printer"),
        ("IPAM.Config", [{"Subnet": "10.9.0.0/24", "IPRange": "10.9.0.0/25"}], "10.9.0.0/25"),
        ("ConfigFrom.Network", "lan", "ConfigFrom"),
        ("EnableIPv4", False, "had only IPv6"),
    ],
)
def test_a_setting_of_a_network_is_named(engine, tmp_path, path, value, shown):
    survey = Survey({"n1": engine})
    assert shown not in written_text(survey, tmp_path / "plain")
    put(engine.networks["shop_default"], path, value)
    assert shown in written_text(survey, tmp_path / "set")


def test_a_link_keeps_its_alias(engine, tmp_path):
    put(engine.containers["web"], ENDPOINT + "Links", ["shop-db-1:store", "shop-db-1:db"])
    _, web = deployed(Survey({"n1": engine}), tmp_path)
    assert dict(web.task.container.dns_config.aliases) == {"store": "db"}


def test_a_dependency_keeps_its_restart(engine, tmp_path):
    engine.containers["web"]["Config"]["Labels"]["com.docker.compose.depends_on"] = "db:service_started:true"
    assert "restart: true" in written_text(Survey({"n1": engine}), tmp_path / "set")


def test_an_older_replica_with_other_settings_is_named(engine, tmp_path):
    older = deepcopy(engine.containers["web"]) | {"Id": "older", "Name": "/shop-web-2", "Created": "0"}
    older["HostConfig"]["Memory"] = 2**30
    engine.containers["older"] = older
    assert "shop-web-2 has other settings" in write(Survey({"n1": engine}), tmp_path).report


def test_copied_files_are_named_among_many_others(engine, tmp_path):
    cache = [f"/var/cache/{number}" for number in range(500)]
    copied = ["/run", "/run/secrets", "/run/secrets/token", "/etc/app/conf.d/a.conf"]
    engine.changes = {"web": [*cache, *copied], "db": ["/data", "/usr", "/usr/sbin", "/usr/sbin/docker-init"]}
    engine.containers["db"]["Mounts"] = [VOLUME]
    written = write(Survey({"n1": engine}), tmp_path)
    (line,) = (line for line in written.report.splitlines() if "outside its volumes" in line)
    assert "/etc/app/conf.d/a.conf" in line
    assert len(line) < 1000
    (lacking,) = written.missing
    assert "secrets/shop_web_token" in lacking


def test_zeros_of_a_service_are_kept(tmp_path):
    (spec,) = deployed(swarm_with({"StopGracePeriod": 0}, "n1", RestartPolicy={"Delay": 0}), tmp_path)
    assert spec.task.container.HasField("stop_grace_period")
    assert spec.task.container.stop_grace_period.ToNanoseconds() == 0
    assert "delay: 0s" in (tmp_path / "out/shop/compose.yaml").read_text()


def test_settings_of_the_swarm_are_named(tmp_path):
    survey = swarm_with({}, "n1")
    spec = {"EncryptionConfig": {"AutoLockManagers": True}, "Orchestration": {"TaskHistoryRetentionLimit": 5}}
    survey.engines["n1"].info["Swarm"] = {"Cluster": {"Spec": spec}}
    survey.nodes["id-n2"]["Spec"]["Availability"] = "pause"
    survey.networks["i"] = {"Name": "ingress", "Ingress": True, "Options": {"encrypted": ""}}
    report = write(survey, tmp_path).report
    assert "AutoLockManagers" in report
    assert "n2 is paused" in report
    assert "encrypted" in report
    assert "TaskHistoryRetentionLimit" not in report
