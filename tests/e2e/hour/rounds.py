"""The work of one round. It leaves the same services running that it found, and uses no name twice."""

import shutil
import time
import traceback
from pathlib import Path

from testbed.errors import TestbedError
from testbed.hook import Hook
from testbed.process import run, wait_until
from testbed.site import Session, Site
from testbed.visitor import FAILURES
from tests.e2e.week import commands
from tests.e2e.week.judge import DATA
from tests.e2e.week.play import Week
from tests.e2e.week.premises import DEADLINE_S


class Round:
    """Plays the steps once."""

    def __init__(self, week: Week, hook: Hook, number: int) -> None:
        self._week = week
        self._premises = week.premises
        self._cli = week.shop.cli
        self._hook = hook
        self._number = number
        self._name = f"stall{number}"
        self._folder = week.premises.folder / self._name
        self._project = ("-f", self._folder / "compose.yaml")

    def play(self) -> list[str]:
        """Return the names of the steps that failed. On a busy machine one may time out, which ends no hour."""
        steps = (
            self.release,
            self.open_a_stall,
            self.replace_its_certificate,
            self.scale,
            self.fail_a_job,
            self.look_in,
            self.close_the_stall,
            self.back_up,
            self.log_in,
        )
        failed = []
        for step in steps:
            print(f"{time.strftime('%X')} round {self._number}: {step.__name__}", flush=True)
            try:
                step()
                self._order()
            except (AssertionError, TestbedError, *FAILURES):
                traceback.print_exc()
                failed.append(step.__name__)
        return failed

    def release(self) -> None:
        commands.release(self._week)

    def open_a_stall(self) -> None:
        self._folder.mkdir()
        shutil.copy(Path(__file__).with_name("stall.yaml"), self._folder / "compose.yaml")
        (self._folder / ".env").write_text(f"NAME={self._name}\nPORT={10_000 + self._number}\n")
        self._new_certificate()
        self._cli(*self._project, "up")

    def replace_its_certificate(self) -> None:
        self._cli("secret", "update", f"{self._name}_tls", self._new_certificate())

    def scale(self) -> None:
        self._cli("scale", "web=3")
        self._cli("scale", "web=2")

    def fail_a_job(self) -> None:
        job = f"job{self._number}"

        def is_alerted() -> bool:
            return any(alert["subject"] == job for message in self._hook.messages for alert in message["alerts"])

        once = ("--mode", "replicated-job", "--restart-condition", "none")
        self._cli("service", "create", "--detach", "--name", job, *once, "shop:local", "ls", "/missing")
        try:
            wait_until(is_alerted, f"the alert of {job}", DEADLINE_S, period_s=0.5)
        finally:
            self._cli("service", "rm", job)

    def look_in(self) -> None:
        assert self._name in self._cli(*self._project, "exec", "front", "cat", "/site/index.html").stdout
        assert "open" in self._cli(*self._project, "logs").stdout
        self._cli("run", "--rm", "shop_report")

    def close_the_stall(self) -> None:
        self._cli(*self._project, "down", "--volumes")

    def back_up(self) -> None:
        self._cli("backups", "run", DATA[self._number % len(DATA)])

    def log_in(self) -> None:
        hosts = self._premises.hosts
        site = Site(self._premises.testbed, self._premises.swarm)
        assert Session(site.link("clerk", hosts[self._number % len(hosts)])).user() == "clerk"

    def _order(self) -> None:
        customer = self._week.customer
        for host in self._premises.hosts:
            assert customer.order(host), customer.failures[-1]

    def _new_certificate(self) -> Path:
        file = self._folder / "tls.pem"
        key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "-")
        names = ("-subj", "/CN=stall", "-addext", f"subjectAltName=DNS:own.{self._name}.localhost")
        file.write_text(run(["openssl", "req", "-x509", *key, *names]).stdout)
        return file
