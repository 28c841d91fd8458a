"""Plays releases of the shop's plain twin, which has no health checks and no update settings.

A site that answered before a deploy answers after it, and exit 0 means that the new release answers.
"""

from typing import NamedTuple

from swarm_api.control_pb2 import DeployStackRequest, ServiceProgress, WaitServicesRequest

from tests.data_safety.oracle import require
from tests.data_safety.plain_world import NO_ANSWER, PlainWorld
from tests.data_safety.release_run import ReleaseRun, spec_of

GOOD = ("good", "slow", "new-port", "new-network", "renamed")
BAD = ("crashes", "deaf", "dies-early", "dies-late", "quits", "missing", "renamed-unmigrated", "new-port-crashes")
FIRST_EPISODE = "plain {replicas}"
EPISODES = (*(f"release {kind}" for kind in (*GOOD, *BAD)), "crash web 1", "absence {host}", "reboot {host}")
WORDS = {"replicas": "113"}
_PATIENCE_S = 600
_AFTERMATH_S = 40  # longer than any program needs to listen or to crash


class Site(NamedTuple):
    """How a file says that its web service is reached."""

    service: str = "web"
    published: int = 8080
    port: int = 8000
    network: str = "s_default"

    @property
    def host_name(self):
        return f"{self.service}.shop.test"

    def changed_by(self, kind, number):
        if kind.startswith("new-port"):
            return self._replace(port=8000 + number)
        if kind.startswith("new-network"):
            return self._replace(network=f"s_net{number}")
        if kind.startswith("renamed"):
            return self._replace(service=f"web{number}", published=8080 + number)
        return self


class PlainRun(ReleaseRun):
    new_world = PlainWorld

    def take(self, step):
        verb, *words = step.command.split()
        getattr(self, verb)(*(self.world.hosts.get(word, word) for word in words))
        self.world.wait(_AFTERMATH_S)
        self._check_site()

    def plain(self, replicas):
        self._replicas = replicas
        self._site = Site()
        self._release = ""  # the last one that succeeded
        self.release("good")

    def release(self, kind):
        self._releases += 1
        release = f"{self._releases}-{kind}"
        site = self._site.changed_by(kind, self._releases)
        is_seamless = bool(self._release) and self._replicas != "1" and kind in ("good", "slow", "new-port")
        has_succeeded = self._up(self._request(release, site), is_seamless=is_seamless)
        require(has_succeeded or kind not in GOOD, "a good release succeeds", f"{release} has failed")
        if has_succeeded:
            self._site, self._release = site, release
        self._rule = "exit 0 means that it answers" if has_succeeded else "what answered still answers"
        self._check_site()

    def absence(self, host):
        self.cut(host)
        self.world.wait(6)
        self.heal(host)

    def recover(self):
        self.release("good")

    def _up(self, request, *, is_seamless):
        """Deploy, and wait as a client does. Return whether it would exit with 0."""
        world = self.world
        self._manager.request(request)
        names = [spec.annotations.name for spec in request.services]
        wait = WaitServicesRequest(services=names, since_version=world.snapshot.index, max_wait={})
        for _ in world.moments(_PATIENCE_S):
            if is_seamless:
                answers = world.by_route(self._site.host_name) | world.by_port(self._site.published)
                require(NO_ANSWER not in answers, "no request fails", f"visitors get {answers} during the update")
            progress = self._manager.request(wait).progress
            verdicts = {found.verdict for found in progress.values()} - {ServiceProgress.VERDICT_CONVERGED}
            if verdicts != {ServiceProgress.VERDICT_WAITING}:
                return not verdicts
        return require(False, "a deploy ends", str(progress))

    def _check_site(self):
        world, site = self.world, self._site
        answers = {
            "route": world.by_route(site.host_name),
            "port": world.by_port(site.published),
            "name": world.by_name(site.network, site.service, site.port),
        }
        is_right = all(found == {self._release} for found in answers.values())
        require(is_right, self._rule, f"visitors get {answers} in place of {self._release}")

    def _request(self, release, site):
        db = spec_of("db", "15", "replicated", replicas="1")
        migrate = spec_of("migrate", release, "replicated", replicas="1", restart="none", depends="s_db:started")
        web = spec_of("web", release, "replicated", replicas=self._replicas, depends="s_migrate:completed")
        web.annotations.name = f"s_{site.service}"
        web.task.container.args.append(str(site.port))
        web.task.networks.add(target=site.network, aliases=[site.service])
        web.endpoint.ports.add(published_port=site.published, target_port=site.port)
        web.routes.add(hosts=[site.host_name], port=site.port)
        networks = [{"annotations": {"name": site.network}}]
        return DeployStackRequest(name="s", services=[db, migrate, web], networks=networks, prune=True)
