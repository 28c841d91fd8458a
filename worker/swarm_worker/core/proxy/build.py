"""Makes the plan for a node's proxy. A route that cannot be served is closed, and a bad certificate is left out."""

import hashlib
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence

from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.routing_pb2 import CertificateAssignment, ProxyAssignment, RouteAssignment
from swarm_api.spec.networks import HOST_NETWORK

from swarm_worker.core.grouped_assignments import GroupedAssignments, decoded, grouped
from swarm_worker.core.proxy.access_log import NAMING_RULES, owner_files
from swarm_worker.core.proxy.backends import Backend, closed_backend, open_backend, servers_of
from swarm_worker.core.proxy.certificates import FALLBACK_FILE, FALLBACK_HOST, clean_pem, fallback_pem
from swarm_worker.core.proxy.challenges import challenge_files
from swarm_worker.core.proxy.clients import address_files
from swarm_worker.core.proxy.conditions import check_conditions
from swarm_worker.core.proxy.forward_auth import Question, auth_script, question_of, relay_section
from swarm_worker.core.proxy.frontend import checker_thread, shared_sections
from swarm_worker.core.proxy.handover import hold_files
from swarm_worker.core.proxy.matching import map_files, matching_rules, matching_script
from swarm_worker.core.proxy.pages import page_files, page_map, page_rules, page_script
from swarm_worker.core.proxy.passwords import checker_files, checker_sections
from swarm_worker.core.proxy.pauses import pauses_of
from swarm_worker.core.proxy.plan import (
    CERTIFICATE_LIST,
    CONFIG_FILE,
    MANAGERS_CA_FILE,
    SCRIPT_FILE,
    Endpoint,
    Machine,
    Plan,
    Server,
    SharedFiles,
    UnusableError,
)
from swarm_worker.core.proxy.script import script
from swarm_worker.core.proxy.syntax import HOST, NAME, checked
from swarm_worker.core.proxy.uploads import upload_files

_ROUTE_KEY, _CERTIFICATE_KEY = "route/", "certificate/"
_KINDS = frozenset({"proxy", "withdrawn", "route", "certificate", "network"})


def inputs_of(assignments: GroupedAssignments) -> GroupedAssignments:
    """Return the assignments that a plan depends on. While these stay equal, no new plan is needed."""
    others = tuple(item for item in assignments.others if item.WhichOneof("item") in _KINDS)
    reached = {HOST_NETWORK, *(item.network.network_id for item in others if item.network.ingress)}
    return GroupedAssignments({key: members for key, members in assignments.members.items() if key in reached}, others)


def make_plan(
    assignments: Iterable[Assignment], machine: Machine, rejected: Collection[str] = (), before: Plan | None = None
) -> Plan | None:
    """Return the plan, or None if the node runs no proxy. `rejected` has keys that `blamed_keys` has given.

    Unchanged endpoints are taken from the plan `before`, and so are the shared files while the routes stay the same.
    """
    inputs = inputs_of(grouped(assignments))
    by_kind: dict[str | None, list[Assignment]] = defaultdict(list)
    for item in inputs.others:
        by_kind[item.WhichOneof("item")].append(item)
    if not by_kind["proxy"]:
        return None
    known = before.endpoints if before else {}
    members = (encoded for network in inputs.members.values() for encoded in network.values())
    parsed = {encoded: known.get(encoded) or _endpoint(encoded) for encoded in members}
    serving = defaultdict(list)
    for endpoint in parsed.values():
        if endpoint.serving and endpoint.service_id:
            serving[endpoint.service_id].append(endpoint)
    draft = _Draft(by_kind["proxy"][0].proxy, machine, rejected)
    for item in sorted(by_kind["route"], key=lambda item: item.key):
        endpoints = [endpoint for key in (item.route.service_id, *item.route.shared_with) for endpoint in serving[key]]
        draft.add_route(item.route, endpoints, serving[item.route.auth_service_id])
    for item in sorted(by_kind["certificate"], key=lambda item: item.key):
        draft.add_certificate(item.certificate)
    return draft.finish(before, parsed, is_withdrawn=bool(by_kind["withdrawn"]))


def blamed_keys(plan: Plan, output: str) -> frozenset[str]:
    """Return the keys of the routes and certificates that HAProxy's alerts about this plan point to."""
    alerts = "\n".join(line for line in output.splitlines() if not line.startswith(("[WARNING]", "[NOTICE]")))
    files = set(re.findall(r"[\w.-]+\.pem", alerts)) & (plan.certificates.keys() - {FALLBACK_FILE})
    backends = set(re.findall(r"(?:[Pp]roxy|backend) '([\w-]+)'", alerts))
    config = plan.files[CONFIG_FILE].decode()
    lines = config.split("\n")
    for number in re.findall(rf"{CONFIG_FILE}:(\d+)", alerts):
        heading = next((line for line in reversed(lines[: int(number)]) if line[:1].isalpha()), "")
        kind, _, name = heading.partition(" ")
        if kind == "userlist":
            backends.update(text.split()[1] for text in config.split("\n\n") if f"str({name})" in text)
        elif kind == "backend":
            backends.add(name)
    routes = {_ROUTE_KEY + name for name in backends & plan.servers.keys()}
    return frozenset(routes | {_CERTIFICATE_KEY + name.removesuffix(".pem") for name in files})


def _endpoint(encoded: bytes) -> Endpoint:
    """Read a member of a network. Gateways and services give an endpoint that does not serve."""
    (item,) = decoded([encoded])
    return Endpoint(item.endpoint.service_id, item.endpoint.task_id, item.endpoint.address, item.endpoint.serving)


class _Draft:
    """Collects the routes and certificates of a plan."""

    def __init__(self, proxy: ProxyAssignment, machine: Machine, rejected: Collection[str]) -> None:
        self._proxy, self._machine, self._rejected = proxy, machine, rejected
        self._routes: list[RouteAssignment] = []
        self._backends: dict[str, Backend] = {}
        self._servers: dict[str, dict[str, Server]] = {}
        self._questions: dict[str, Question] = {}
        # HAProxy shows the first certificate for unknown names.
        self._hosts: dict[str, tuple[str, ...]] = {FALLBACK_FILE: (FALLBACK_HOST,)}
        self._pems = {FALLBACK_FILE: fallback_pem(proxy.cookie_key)}
        self._problems: dict[str, str] = {}

    def add_route(
        self,
        assigned: RouteAssignment,
        endpoints: Sequence[Endpoint],
        auth_endpoints: Sequence[Endpoint],
    ) -> None:
        name, key = assigned.id, _ROUTE_KEY + assigned.id
        if not NAME.fullmatch(name):
            name = hashlib.sha256(name.encode()).hexdigest()
        try:
            self._check_id(key, assigned.id)
            if not assigned.closed:
                check_conditions(assigned.route)
                self._backends[name] = open_backend(assigned, self._proxy.cookie_key)
                self._servers[name] = servers_of(assigned, endpoints)
                self._add_question(assigned, auth_endpoints)
                self._routes.append(assigned)
                return
        except UnusableError as error:
            self._problems[key] = f"the route for {_first_host(assigned.route.hosts)} is closed: {error}"
        self._backends[name], self._servers[name] = closed_backend(name), {}
        closed = RouteAssignment()
        closed.CopyFrom(assigned)
        closed.id = name
        closed.closed = True
        self._routes.append(closed)

    def add_certificate(self, certificate: CertificateAssignment) -> None:
        file, key = f"{certificate.id}.pem", _CERTIFICATE_KEY + certificate.id
        try:
            self._check_id(key, certificate.id)
            hosts = tuple(sorted({checked(host, HOST, "a host name") for host in certificate.hosts}))
            if hosts:  # without any, HAProxy would show it for all of its names
                self._pems[file], self._hosts[file] = clean_pem(certificate.pem), hosts
        except UnusableError as error:
            self._problems[key] = f"the certificate for {_first_host(certificate.hosts)} is not used: {error}"

    def finish(self, before: Plan | None, endpoints: Mapping[bytes, Endpoint], *, is_withdrawn: bool) -> Plan:
        inputs = (self._proxy, self._machine, self._routes, is_withdrawn)
        if before and before.shared.inputs == inputs:
            shared = before.shared
        else:
            shared = SharedFiles(inputs, self._shared_files(is_withdrawn=is_withdrawn), page_files(self._routes))
        texts = dict(shared.texts)
        structure = "\0".join([*texts.values(), *(backend.text for backend in self._backends.values())])
        texts[CONFIG_FILE] += "".join(map(self._backend_with_servers, self._backends))
        texts[CERTIFICATE_LIST] = "".join(f"{file} {' '.join(hosts)}\n" for file, hosts in self._hosts.items())
        return Plan(
            directory=self._machine.directory,
            files={**self._pems, **shared.pages, **{name: text.encode() for name, text in texts.items()}},
            servers=self._servers,
            sticky_backends=frozenset(assigned.id for assigned in self._routes if assigned.route.sticky_cookie),
            certificates=self._hosts,
            structure=hashlib.sha256(structure.encode()).hexdigest(),
            problems=self._problems,
            shared=shared,
            endpoints=endpoints,
        )

    def _add_question(self, assigned: RouteAssignment, endpoints: Sequence[Endpoint]) -> None:
        if assigned.route.HasField("forward_auth"):
            question = question_of(assigned)
            self._servers[question.service.id] = servers_of(question.service, endpoints)
            self._backends[question.service.id] = Backend(question.backend_text)
            self._questions[assigned.id] = question

    def _check_id(self, key: str, name: str) -> None:
        checked(name, NAME, "its id")
        if key in self._rejected:
            raise UnusableError("HAProxy refuses it")

    def _shared_files(self, *, is_withdrawn: bool) -> dict[str, str]:
        passing = (name for name, backend in self._backends.items() if not backend.has_own_answers)
        maps = map_files(self._routes) | hold_files(self._routes) | upload_files(passing)
        routes = [assigned.route for assigned in self._routes]
        maps |= challenge_files(self._proxy, routes) | owner_files(self._routes)
        pauses = pauses_of(self._routes)
        maps |= pauses.files | page_map(self._routes)
        matching = [*matching_rules(maps), *NAMING_RULES, *pauses.rules, *page_rules(self._routes)]
        config = shared_sections(self._proxy, self._machine, routes, matching, is_withdrawn=is_withdrawn)
        if lists := {backend.users for backend in self._backends.values() if backend.users}:
            config += checker_sections(lists, self._machine, checker_thread(self._machine))
        if ca_pem := b"".join(assigned.targets_ca_pem for assigned in self._routes):
            maps[MANAGERS_CA_FILE] = ca_pem.decode(errors="replace")
        actions = page_script(self._machine, self._routes) + script(self._machine) + matching_script(self._routes)
        if self._questions:
            config += relay_section(self._machine, checker_thread(self._machine) - 1)
            actions += auth_script(self._machine, self._questions.items())
        return (
            maps
            | address_files(self._proxy.config)
            | checker_files(lists)
            | {SCRIPT_FILE: actions, CONFIG_FILE: config}
        )

    def _backend_with_servers(self, backend: str) -> str:
        servers = (f"  server {name} {server.settings}\n" for name, server in self._servers[backend].items())
        return self._backends[backend].text + "".join(servers)


def _first_host(hosts: Iterable[str]) -> str:
    return next(filter(HOST.fullmatch, hosts), "an invalid host")
