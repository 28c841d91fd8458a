"""What the policies allow containers to do to their nodes."""

import os
from pathlib import Path
from typing import Any

import pytest
from swarm_api.spec.host_paths import detour
from swarm_api.spec.privileges import privileges
from swarm_api.specs_pb2 import ContainerSpec, Device, PrivilegePolicy, TaskSpec
from swarm_api.types_pb2 import Mount, NetworkAttachmentConfig

BASELINE = PrivilegePolicy.PRIVILEGE_POLICY_BASELINE
RESTRICTED = PrivilegePolicy.PRIVILEGE_POLICY_RESTRICTED
PRIVILEGED = PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED

PROFILE = '{"defaultAction":"SCMP_ACT_ALLOW"}'


@pytest.mark.parametrize(
    ("container", "named"),
    [
        ({"privileged": True}, "privileged"),
        ({"cap_add": ["NET_BIND_SERVICE", "SYS_ADMIN"]}, "cap_add SYS_ADMIN"),
        ({"cap_add": ["cap_all"]}, "cap_add cap_all"),
        ({"cap_add": ["SYS_TIME"]}, "cap_add SYS_TIME"),
        ({"cap_add": ["net_admin"]}, "cap_add net_admin"),
        ({"cap_add": ["A_LATER_KERNEL_S"]}, "cap_add A_LATER_KERNEL_S"),
        ({"devices": [Device(host_path="/dev/fuse")]}, "devices /dev/fuse"),
        ({"device_cgroup_rules": ["c 1:3 rwm"]}, "device_cgroup_rules c 1:3 rwm"),
        ({"pid_mode": "host"}, "pid host"),
        ({"ipc_mode": "host"}, "ipc host"),
        ({"security_opt": ["seccomp=unconfined"]}, "security_opt seccomp=unconfined"),
        ({"security_opt": [f"seccomp={PROFILE}"]}, f"security_opt seccomp={PROFILE}"),
        ({"security_opt": ["apparmor:unconfined"]}, "security_opt apparmor:unconfined"),
        ({"security_opt": ["apparmor=mine"]}, "security_opt apparmor=mine"),
        ({"security_opt": ["label=disable"]}, "security_opt label=disable"),
        ({"security_opt": ["label:type:spc_t"]}, "security_opt label:type:spc_t"),
        ({"security_opt": ["systempaths=unconfined"]}, "security_opt systempaths=unconfined"),
    ],
)
def test_what_baseline_refuses(container: dict[str, object], named: str) -> None:
    spec = ContainerSpec(**container)  # type: ignore[arg-type]  # its fields
    assert privileges(TaskSpec(container=spec), BASELINE) == [named]
    assert privileges(TaskSpec(container=spec), RESTRICTED) == [named]
    assert privileges(TaskSpec(container=spec), PRIVILEGED) == []


def test_the_node_s_network_is_a_privilege() -> None:
    """Anyone who has it reaches what listens on 127.0.0.1 of the node."""
    host = TaskSpec(networks=[NetworkAttachmentConfig(target="host")])
    assert privileges(host, BASELINE) == ["network_mode host"]
    assert privileges(host, PRIVILEGED) == []
    assert privileges(TaskSpec(networks=[NetworkAttachmentConfig(target="none")]), RESTRICTED) == []


def test_what_everyone_may() -> None:
    plain = ContainerSpec(
        cap_add=["CAP_NET_BIND_SERVICE"],
        cap_drop=["ALL"],
        security_opt=["no-new-privileges", "no-new-privileges:true", "seccomp=runtime/default", "label=level:s0:c1"],
        ipc_mode="private",
        sysctls={"net.core.somaxconn": "1"},
        mounts=[Mount(type=Mount.TYPE_VOLUME, source="data"), Mount(type=Mount.TYPE_TMPFS)],
    )
    assert privileges(TaskSpec(container=plain), RESTRICTED) == []


def bind(source: str) -> Mount:
    return Mount(type=Mount.TYPE_BIND, source=source, target="/x")


def volume(**options: str) -> Mount:
    return Mount(type=Mount.TYPE_VOLUME, source="v", target="/x", volume_driver_opts=options)


def refused(mount: Mount, *roots: str) -> bool:
    policy = RESTRICTED if roots else BASELINE
    return bool(privileges(TaskSpec(container=ContainerSpec(mounts=[mount])), policy, roots))


@pytest.mark.parametrize(
    "path",
    [
        *("/", "//", "/.", "/srv/..", "/var", "/var/lib", "/var/lib/", "/run", "/var/run", "/etc"),
        *("/run/raftswarm", "/run/raftswarm/", "/var/run/raftswarm/manager.sock", "/run//raftswarm/secrets"),
        "/run/raftswarm-binds",
        *("/var/lib/raftswarm/manager", "/srv/../var/lib/raftswarm", "/etc/raftswarm/raftswarm.toml"),
        *("/run/docker.sock", "/var/run/docker.sock", "/run/containerd", "/run/user/1000/docker.sock"),
        *("/proc/1/root", "/proc/self/root/run", "/proc/1"),
    ],
)
def test_no_mount_reaches_the_cluster_s_folders_or_the_engine(path: str) -> None:
    assert refused(bind(path))
    assert refused(volume(type="none", o="bind", device=path))
    assert refused(volume(type="nfs", o="ro, rbind", device=path.removeprefix("/")))


def test_baseline_allows_other_folders_and_remote_volumes() -> None:
    for path in ("/srv", "/home/me/src", "/var/lib/mysql", "/etc/localtime", "/var/log", "/proc", "/sys", "/run/dbus"):
        assert not refused(bind(path)), path
    assert not refused(volume(type="nfs", o="addr=10.0.0.1,rw", device=":/export"))
    assert not refused(volume(type="tmpfs", device="tmpfs", o="size=10m"))


@pytest.mark.parametrize("options", [{"type": "ext4", "device": "/dev/sda1"}, {"type": "overlay", "o": "lowerdir=/"}])
def test_a_volume_is_neither_a_disk_nor_an_overlay_of_the_node(options: dict[str, str]) -> None:
    assert refused(volume(**options))


def test_shared_propagation_needs_leave() -> None:
    mount = bind("/srv")
    mount.bind_propagation = "rshared"
    assert refused(mount)


def test_restricted_allows_only_what_is_in_the_named_folders() -> None:
    for path, outside in (("/srv/a", False), ("/srv/a/b", False), ("/srv/ab", True), ("/srv/a/../b", True)):
        assert refused(bind(path), "/srv/a/") is outside, path
        assert refused(volume(o="bind", device=path), "/srv/a") is outside, path
    assert privileges(TaskSpec(container=ContainerSpec(mounts=[bind("/srv")])), RESTRICTED) == ["volumes /srv"]


@pytest.mark.parametrize("flags", ['{{"bind"}}', "ro,{{.Service.Labels.how}}", 'r{{"bind"}}'])
def test_a_template_hides_no_folder_of_the_node(flags: str) -> None:
    """Without named folders, the node has nothing to compare the expanded mount with."""
    mount = volume(o=flags, device="/etc/cron.d")
    assert privileges(TaskSpec(container=ContainerSpec(mounts=[mount])), RESTRICTED) == ["volumes /etc/cron.d"]


def test_links_and_templates_lead_nowhere_else(tmp_path: Path) -> None:
    (tmp_path / "own").mkdir()
    (tmp_path / "own" / "sock").symlink_to("/var/run/docker.sock")
    (tmp_path / "own" / "out").symlink_to(tmp_path)
    own = str(tmp_path / "own")

    def leads(written: str, expanded: str = "", roots: tuple[str, ...] = ()) -> str:
        return detour(bind(written), bind(expanded or written), roots, os.path.realpath)

    assert leads(f"{own}/sock").endswith("/run/docker.sock")
    assert leads("/{{.Service.Labels.a}}", "/run/raftswarm") == "/run/raftswarm"
    assert leads(f"{own}/out") == ""
    assert leads(f"{own}/out", roots=(own,)) == str(tmp_path)
    assert leads(f"{own}/{{{{.Task.Slot}}}}", f"{own}/1", (own,)) == ""
    (tmp_path / "data").symlink_to(own)  # the operator's own link to another disk
    assert leads(f"{tmp_path}/data/1", roots=(f"{tmp_path}/data",)) == ""
    assert leads("/run/docker.sock") == ""  # allowed, as it is written
    assert leads("/srv/older", roots=(own,)) == ""  # allowed before there were roots


@pytest.mark.parametrize("flags", ["lowerdir=/var/lib/raftswarm:/srv/a/x\\, bind", "lowerdir=/:/srv/a/{{.Task.Slot}}"])
def test_what_only_looks_like_a_bind_mounts_no_other_file_system(flags: str) -> None:
    """The engine does not trim the words of `o`, and hands those that it does not know to the kernel."""
    mount = volume(type="overlay", device="/srv/a", o=flags)
    assert refused(mount) and refused(mount, "/srv/a")


PLUGIN_VOLUME = Mount(type=Mount.TYPE_VOLUME, source="v", volume_driver="persist", volume_driver_opts={"at": "/"})


@pytest.mark.parametrize(
    ("task", "named"),
    [
        ({"container": {"device_requests": [{"driver": "cdi", "device_ids": ["a.com/b=c"]}]}}, "devices a.com/b=c"),
        ({"container": {"runtime": "nvidia"}}, "runtime nvidia"),
        ({"container": {"cgroup_parent": "system.slice"}}, "cgroup_parent system.slice"),
        ({"container": {"annotations": {"org.systemd.property.X": "1"}}}, "annotations org.systemd.property.X"),
        ({"container": {"oom_score_adj": -1000}}, "oom_score_adj -1000"),
        ({"container": {"ulimits": [{"name": "rtprio", "soft": 99, "hard": 99}]}}, "ulimits rtprio"),
        ({"log_driver": {"options": {"max-size": "1m", "syslog-address": "unix:///run/x"}}}, "logging syslog-address"),
        ({"container": {"oom_kill_disable": True}}, "oom_kill_disable"),
        (
            {"container": {"mounts": [PLUGIN_VOLUME]}},
            "volumes v with options for the driver persist",
        ),
        ({"log_driver": {"name": "syslog", "options": {"syslog-address": "unix:///run/x"}}}, "logging syslog"),
    ],
)
def test_restricted_leaves_no_say_in_how_the_node_runs_a_container(task: dict[str, Any], named: str) -> None:
    assert privileges(TaskSpec(**task), RESTRICTED) == [named]
    assert privileges(TaskSpec(**task), BASELINE) == []
