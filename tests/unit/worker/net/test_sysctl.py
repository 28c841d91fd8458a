"""The settings of the whole machine, which the testbed's hosts do not have for themselves."""

from pathlib import Path

import pytest
from swarm_worker.net.families import IPV4
from swarm_worker.net.firewall.ipv6_transit import Ipv6Transit
from swarm_worker.net.kernel import commands, sysctl


@pytest.fixture
def proc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "ipv4/neigh/default").mkdir(parents=True)
    (tmp_path / "ipv4/ip_forward").write_text("1")
    monkeypatch.setattr(sysctl, "_PROC", tmp_path)
    return tmp_path


def test_limits_are_raised_never_lowered_and_restored(proc: Path) -> None:
    soft, hard = (proc / f"ipv4/neigh/default/gc_thresh{number}" for number in (2, 3))
    soft.write_text("512")
    hard.write_text("100000")
    sysctl.MachineSettings(proc / "saved").tune()
    assert (soft.read_text(), hard.read_text()) == ("32768", "100000")
    sysctl.MachineSettings(proc / "saved").restore()
    assert (soft.read_text(), hard.read_text()) == ("512", "100000")


def test_half_closed_connections_are_tracked_for_five_days(proc: Path) -> None:
    timeout = proc / "netfilter/nf_conntrack_tcp_timeout_close_wait"
    timeout.parent.mkdir()
    timeout.write_text("60")
    sysctl.MachineSettings(proc / "saved").tune()
    assert int(timeout.read_text()) == 5 * 24 * 3600


def test_loading_br_netfilter_filters_no_bridge_of_others(proc: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    of_all = proc / "bridge/bridge-nf-call-iptables"
    (proc / "modprobe").write_text(f"#!/bin/sh\nmkdir {of_all.parent} && echo 1 >{of_all}")
    (proc / "modprobe").chmod(0o755)
    monkeypatch.setitem(commands.ENVIRONMENT, "PATH", f"{proc}:/bin")
    settings = sysctl.MachineSettings(proc / "saved")
    settings.ensure(IPV4)
    assert of_all.read_text() == "0"
    of_all.write_text("1")
    settings.ensure(IPV4)
    assert of_all.read_text() == "1", "another program's choice stays"


def test_ipv6_is_forwarded_without_the_engine_once_transit_is_dropped(
    proc: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    switches = [proc / f"ipv6/conf/{interfaces}/forwarding" for interfaces in ("all", "default")]
    for switch in switches:
        switch.parent.mkdir(parents=True)
        switch.write_text("0")
    (proc / "ip6tables").write_text(f"#!/bin/sh\ncat {switches[0]} >{proc}/at-the-drop")
    (proc / "ip6tables").chmod(0o755)
    monkeypatch.setitem(commands.ENVIRONMENT, "PATH", f"{proc}:/bin")
    Ipv6Transit(proc / "mark").close()
    assert [file.read_text() for file in (proc / "at-the-drop", *switches)] == ["0", "1", "1"]
