"""What `cluster reboot` decides before it changes anything; tests/e2e/soak_reboot.py runs it."""

import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from swarm_api.objects_pb2 import Node, NodeReboot
from swarm_api.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY
from swarm_cli.remote.machine import Facts, Machine
from swarm_cli.remote.reboot import choose_due, refusal
from swarm_cli.remote.reboot_turn import _IS_REQUIRED, BOOT_ID_FILE

from tests.unit.cli.conftest import Run


def node(name, state=NODE_STATE_READY, **fields):
    return Node(id=name, description={"hostname": name}, status={"state": state}, **fields)


def test_the_leader_is_last_and_a_node_that_is_down_is_left_out() -> None:
    managers = [node("a", manager_status={"leader": True}), node("b", manager_status={})]
    assert [due.id for due in choose_due([*managers, node("c"), node("d", NODE_STATE_DOWN)])] == ["c", "b", "a"]


def test_a_run_continues_with_the_unfinished_turn_and_skips_finished_nodes() -> None:
    booting = node("c", NODE_STATE_DOWN, reboot={"stage": NodeReboot.STAGE_BOOTING})
    nodes = [node("a"), node("b", reboot={"stage": NodeReboot.STAGE_DUE}), booting]
    assert [due.id for due in choose_due(nodes)] == ["c", "b"]


def test_it_refuses_machines_that_it_could_not_bring_back() -> None:
    machine = Machine("n1")
    with closing(machine.connection):
        machine.facts = Facts(node_id="a")
        assert "not node b" in refusal(machine, node("b"))
        assert "systemd" in refusal(machine, node("a"))
        machine.facts = Facts(
            node_id="a", starts_at_boot=True, identity=f"{Path(BOOT_ID_FILE).read_text().strip()} net"
        )
        assert "runs on it" in refusal(machine, node("a"))
        machine.facts = Facts(node_id="a", starts_at_boot=True, identity="other net")
        assert refusal(machine, node("a")) == ""
        machine.connection.has_asked = True
        assert "ssh-copy-id" in refusal(machine, node("a"))


@pytest.mark.parametrize("options", ["--run=", "--force --timeout=0", "--cancel --print", "--cancel n1"])
def test_options_without_effect_are_refused(options: str, swarm: Run) -> None:
    assert swarm("cluster", "reboot", *options.split()).code == 2


@pytest.mark.parametrize(
    ("file", "booted_s", "is_required"),
    [
        ("run/reboot-required", 1, True),
        ("boot/vmlinuz-6.12", 1, True),
        ("boot/vmlinuz-6.12", 2**32, False),
        ("boot/initrd.img-6.12", 1, False),
        ("run/other", 1, False),
    ],
)
def test_a_kernel_that_came_after_the_boot_requires_another(tmp_path, file, booted_s, is_required) -> None:
    for name, text in ((file, ""), ("proc/stat", f"ctxt 7\nbtime {booted_s}\n")):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    done = subprocess.run(["sh", "-c", _IS_REQUIRED.replace(" /", " ./")], cwd=tmp_path, check=False)
    assert (done.returncode == 0) == is_required
