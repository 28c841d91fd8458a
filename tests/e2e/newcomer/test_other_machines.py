"""Machines that are not Debian, or on which the demo cannot run."""

import os

import pytest

from testbed.apt import Apt
from testbed.layout import CHECKOUT
from testbed.process import run

READ_ONLY_GROUPS = 'mount -t tmpfs -o ro none /sys/fs/cgroup && exec "$@"'


def add_program(folder, name, script):
    (folder / name).write_text(f"#!/bin/sh\n{script}\n")
    (folder / name).chmod(0o755)


@pytest.mark.parametrize(
    ("confinement", "programs", "reason"),
    [
        (["unshare", "--map-root-user"], {}, "an unprivileged container"),
        (["unshare", "--map-user=1000"], {}, "use sudo"),
        (["setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin"], {}, "may not make namespaces"),
        (["unshare", "--mount", "sh", "-c", READ_ONLY_GROUPS, "sh"], {}, "may not make control groups"),
        (["env", "TESTBED_BASE=/proc/testbeds"], {}, "/proc cannot hold"),
        ([], {"uname": "echo Darwin"}, "need Linux"),
        ([], {"python3": '[ "$1" = -V ] && echo Python 3.10.12'}, "here is Python 3.10.12"),
    ],
)
@pytest.mark.parametrize("options", [[], ["--check"]], ids=["up", "check"])
def test_the_demo_says_why_it_cannot_run_before_it_installs(tmp_path, confinement, programs, reason, options):
    for name, script in {"apt-get": 'touch "$0.called"', **programs}.items():
        add_program(tmp_path, name, script)
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}

    done = run([*confinement, CHECKOUT / "scripts/demo", *options], check=False, env=environment)

    assert done.returncode == 1
    (sentence,) = done.stderr.splitlines()
    assert reason in sentence
    assert "uv tool install" in sentence
    assert ("scripts/demo --simulated" in sentence) == (not programs)  # it needs Linux and a recent Python too
    assert done.stdout == ""
    assert not (tmp_path / "apt-get.called").exists()


def test_packages_of_debian_are_found_on_a_system_with_other_sources_and_settings(tmp_path, monkeypatch):
    (tmp_path / "pins").write_text("Package: *\nPin: release o=Debian\nPin-Priority: -1\n")
    (tmp_path / "ubuntu.conf").write_text(f"""
        Dir::Etc::SourceList "/dev/null";
        Dir::Etc::SourceParts "/dev/null";
        Dir::Etc::Preferences "{tmp_path}/pins";
        APT::Update::Post-Invoke {{ "touch {tmp_path}/hook"; }};
    """)
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "ubuntu.conf"))

    (package,) = Apt(tmp_path / "apt", "bookworm").offered(["postgresql-15"])

    assert "deb12" in package.version
    assert not (tmp_path / "hook").exists()
