"""Runs the programs in programs/ with Ansible, testcontainers and dockerode on a host of the testbed."""

import json
import sys
from pathlib import Path

from testbed import clients
from tests.conformance.suite import SOCKETS, Result

PROGRAMS = Path(__file__).with_name("programs")
TIMEOUT_S = 1200


def run_client(name, host, side):
    """Return the results of one client's checks against the engine or the cluster."""
    home = host.folder / f"{name}-{side}"
    home.mkdir()

    def run(*words):
        argv = ["env", f"HOME={home}", f"DOCKER_HOST=unix://{SOCKETS[side]}", "LC_ALL=C.UTF-8", *words]
        return json.loads(host.run(argv, stdin="", timeout_s=TIMEOUT_S).stdout)

    errors = CLIENTS[name](run)
    return {f"{name}::{check}": Result("failed" if error else "passed", error) for check, error in errors.items()}


def _ansible(run):
    settings = (f"PYTHONPATH={clients.ansible()}", "ANSIBLE_STDOUT_CALLBACK=ansible.posix.json")
    errors = {}
    for may_change in (True, False):
        report = run(*settings, sys.executable, "-m", "ansible", "playbook", "--diff", PROGRAMS / "ansible.yaml")
        for task in report["plays"][0]["tasks"]:
            name = task["task"]["name"]
            errors[name] = errors.get(name) or _task_error(task["hosts"]["localhost"], may_change)
    return errors


def _task_error(result, may_change):
    if result.get("failed"):
        return str(result.get("msg") or result)
    if result["changed"] and not may_change:
        return f"changed in the second run: {result.get('diff')}"
    return ""


def _testcontainers(run):
    # Ryuk, which removes what a killed test leaves, is an image that only a public registry has.
    settings = (f"PYTHONPATH={clients.testcontainers()}", "TESTCONTAINERS_RYUK_DISABLED=true")
    if Path("/.dockerenv").exists():  # the testbed's hosts see this file, and would be taken for containers
        settings += ("TESTCONTAINERS_CONNECTION_MODE=docker_host",)
    return run(*settings, sys.executable, PROGRAMS / "with_testcontainers.py")


def _dockerode(run):
    return run(f"NODE_PATH={clients.dockerode()}", "node", PROGRAMS / "with_dockerode.cjs")


CLIENTS = {"ansible": _ansible, "testcontainers": _testcontainers, "dockerode": _dockerode}
