"""Requests for containers become specs, and read back as they were sent."""

import pytest
from swarm_api.control_pb2 import WatchEvent
from swarm_api.objects_pb2 import RunStatus, Service, Task
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.types_pb2 import Mount, PortConfig
from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.change_events import change_events
from swarm_manager.http.docker.translate.container_create import container_spec
from swarm_manager.http.docker.translate.containers import container_json
from swarm_manager.http.docker.translate.fields import Fields

IMAGE = {
    "Id": "sha256:" + "a" * 64,
    "Config": {"Cmd": ["serve"], "Env": ["A=0", "B=0"], "ExposedPorts": {"80/tcp": {}}},
}


def translated(others=None, **body):
    return container_spec(Fields({"Image": "web:1", **body}), IMAGE, others or {})


def inspected(spec):
    return container_json(ClusterContainer(service=Service(spec=spec), task=Task(spec=spec.task)), {})


def test_settings_read_back():
    config = {"User": "app", "Tty": True, "Labels": {"a": "b"}, "Entrypoint": ["sh"], "StopTimeout": 3}
    host = {
        "Binds": ["data:/data:ro"],
        "Memory": 2**26,
        "CapAdd": ["NET_ADMIN"],
        "Dns": ["10.0.0.1"],
        "Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": 2}],
        "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 2},
    }
    spec, warnings = translated(**config, HostConfig=host)
    assert not warnings
    assert config.items() <= inspected(spec)["Config"].items()
    assert host.items() <= inspected(spec)["HostConfig"].items()


def test_the_image_fills_in_and_is_pinned():
    spec, _ = translated(Env=["A=1", "constraint:node==n2"])
    shown = inspected(spec)
    assert (shown["Path"], shown["Image"]) == ("serve", IMAGE["Id"])
    assert shown["Config"]["Env"] == ["A=1", "constraint:node==n2", "B=0"]
    assert spec.task.container.env == ["A=1"]
    assert len(spec.task.placement.constraints) == 1


def test_what_has_no_effect_is_named():
    _, warnings = translated(MacAddress="02:00:00:00:00:01", HostConfig={"Binds": ["/a:/a:Z"], "Links": ["db:db"]})
    assert warnings == ["Raftswarm ignores the mount options Z.", "Raftswarm ignores MacAddress, HostConfig.Links."]


def test_a_port_on_one_address_is_not_opened_on_all():
    bindings = {"53/udp": [{"HostIp": "10.0.0.1", "HostPort": "53"}], "81": [{"HostIp": "127.0.0.1"}]}
    spec, _ = translated(HostConfig={"PortBindings": bindings, "PublishAllPorts": True})
    assert [(port.target_port, port.host_ip, port.publish_mode) for port in spec.endpoint.ports] == [
        (53, "10.0.0.1", PortConfig.PUBLISH_MODE_HOST),
        (81, "127.0.0.1", PortConfig.PUBLISH_MODE_INGRESS),
        (80, "", PortConfig.PUBLISH_MODE_INGRESS),
    ]


def test_an_anonymous_volume_does_not_hide_a_borrowed_one():
    lender = ClusterContainer()
    lender.task.status.container.anonymous_volumes.add(name="made", target="/data")
    spec, _ = translated({"db": lender}, Volumes={"/data/": {}}, HostConfig={"VolumesFrom": ["db:ro"]})
    assert spec.task.container.mounts == [Mount(type=Mount.TYPE_VOLUME, source="made", target="/data", read_only=True)]


@pytest.mark.parametrize(
    "host",
    [
        {"Binds": ["a::b"]},
        {"Memory": -1},
        {"Tmpfs": {"/t": "size=much"}},
        {"PortBindings": {"http": [{}]}},
        {"PortBindings": {"80": [{"HostIp": "here"}]}},
        {"RestartPolicy": {"Name": "often"}},
        {"DeviceRequests": [{"Capabilities": 1}]},
    ],
)
def test_bad_values_are_refused(host):
    with pytest.raises(BadRequestError):
        translated(HostConfig=host)


@pytest.mark.parametrize("noted", ["[", "[]", '{"Image": {"Env": 1}}', '{"HostConfig": {"Memory": -5}}'])
def test_foreign_client_data_do_not_break_listings(noted):
    spec, _ = translated(Cmd=["true"])
    spec.task.standalone.client_data = noted
    assert inspected(spec)["Path"] == "true"


def test_a_run_between_two_reports_has_both_events():
    change = WatchEvent(action=WatchEvent.ACTION_UPDATE)
    change.object.task.spec.standalone.SetInParent()
    change.object.task.status.container.exit_code = 3
    change.object.task.status.container.run.CopyFrom(RunStatus(phase=RunStatus.PHASE_EXITED, started_at="2026"))
    start, die = change_events(change, {}, 1)
    assert (start["Action"], die["Action"], die["Actor"]["Attributes"]["exitCode"]) == ("start", "die", "3")
