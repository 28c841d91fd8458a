"""Decides on which nodes the services of a deploy have the folders that they bind: `/srv/app/data:/data`.

Theory of operation
    The nodes have said which of the paths they have.  A service may run where all of its paths are; one that no node
    has is made on a single node.  A service that has a folder on one node keeps that node, also while it is down, and
    when the path appears elsewhere.  A path that all nodes have holds a service only if its files are on some of
    them, or services share it and one writes, or several replicas write it (`core/data/sharing.py`).  So does one
    that its bind would not make, since nodes that lack it reject the task.

    Services that share or nest a folder, or share a volume or a network namespace, are a group.  The nodes are ranked
    once for the group, and a service that needs a node takes the best one that is open to it.  So they come together
    whenever their constraints and data allow it.

    The result is recorded with the deploy, for the scheduler (`core/data/folders.py`).
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Task, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.spec._mount_kinds import MountKind, kind_of, of_kind
from swarm_api.spec.host_paths import is_below, with_parents
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import has_left, is_folder
from swarm_api.types_pb2 import TASK_STATE_RUNNING

from swarm_manager.core.data.claims import (
    Claim,
    claims_on,
    has_claim,
    set_claims,
)
from swarm_manager.core.data.copies import Copy, copies_of, copy_on, holds_data, place_of, records_named
from swarm_manager.core.data.folders import recorded_nodes, tied_copies, untie, written_relatives
from swarm_manager.core.data.mounts import bound_path, bound_paths, made_paths
from swarm_manager.core.data.sharing import Copies, copies_for, has_one_copy
from swarm_manager.core.data.volumes import nodes_with_data
from swarm_manager.core.mounts.findings import Findings, MountTerms, Survey
from swarm_manager.core.mounts.hidden_data import may_have_run
from swarm_manager.core.mounts.path_facts import Nodes, PathFacts, node_names, written_copies
from swarm_manager.core.mounts.placing import NodeChooser, Pulls, first_task
from swarm_manager.core.mounts.stack_fellows import meeting_place
from swarm_manager.core.orchestrate.slot_data.unpinned_folders import warnings_about
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.volumes.data_search import newcomers
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, stack_of
from swarm_manager.core.state.snapshot import View

#: By path and name of a service, the nodes on which it has the folder; none when the folder does not hold it.
Places = dict[str, dict[str, Nodes]]


def folders_to_place(spec: ServiceSpec) -> dict[str, bool]:
    """Return the paths that may hold the service, each with whether it writes there. A one-off has its service's."""
    return {} if is_on_every_node(spec) or spec.task.one_off else bound_paths(spec.task)


def new_paths(view: View, spec: ServiceSpec) -> set[str]:
    """Return the paths that the service has yet to find."""
    paths = set(folders_to_place(spec))
    old = view.named(SERVICE, spec.annotations.name)
    if old is None or old.spec.task.placement != spec.task.placement:
        return paths
    joined = paths_of_one_copy(view, Service(id=old.id, meta=old.meta, spec=spec)) ^ paths_of_one_copy(view, old)
    return paths.difference(bound_paths(old.spec.task)) | (paths & joined)


def paths_of_one_copy(view: View, service: Service) -> set[str]:
    """Return the paths that several replicas write together, unless they turn out to lie on a file server."""
    mounts = of_kind(service.spec.task.container.mounts, MountKind.NODE_FOLDER)
    paths = {bound_path(mount) for mount in mounts if has_one_copy(view, service, mount)}
    return paths & folders_to_place(service.spec).keys()


def unshared_folders(view: View, service: Service, terms: MountTerms) -> list[str]:
    """Return the folders that each replica of a service without a stack gets from its own node, as in Swarm."""
    spec = service.spec
    if paths_of_one_copy(view, service):
        return []
    paths = sorted(made_paths(spec.task))
    if spec.task.placement.max_replicas:
        return paths
    has_files = any(recorded_nodes(view, path) or PathFacts(view, terms.survey or {}, path).filled for path in paths)
    return paths if spec.replicated.replicas > 1 and not has_files else []


def place_folders(before: View, after: View, services: Sequence[Service], survey: Survey, findings: Findings) -> Places:
    """Decide for the services of a deploy; `after` is the state with their new specs."""
    placer = _FolderPlacer(before, after, survey, findings, {service.id for service in services})
    for group in _groups([service for service in services if not is_on_every_node(service.spec)]):
        if any(folders_to_place(service.spec) for service in group):
            placer.place_group(group)
    return placer.places


def folders_out_of_reach(view: View, service: Service) -> Iterator[str]:
    """Yield a sentence for each recorded folder whose nodes the service's new constraints exclude.

    This is for updates and rollbacks, which may ask no node.
    """
    old = view.services.get(service.id)
    if old is None or old.spec.task.placement == service.spec.task.placement:
        return
    name, rules = name_of(service), NodeRules(service)
    for path in folders_to_place(service.spec):
        nodes = recorded_nodes(view, path, name)
        if nodes and not any(rules.admit(view.nodes[node_id]) for node_id in nodes):
            yield f"Service {name} may no longer run on {view.name_of_node(min(nodes))}, which has its folder {path}."


def ties_out_of_reach(view: View, service: Service) -> Iterator[tuple[str, str]]:
    """Yield the path and the node of each folder that holds a slot, and that the service's new constraints exclude."""
    old = view.services.get(service.id)
    if is_on_every_node(service.spec) or (old is not None and old.spec.task.placement == service.spec.task.placement):
        return
    rules = NodeRules(service)
    paths = set(filter(None, map(bound_path, service.spec.task.container.mounts)))
    records = [folder for path in paths for folder in records_named(view, path)]
    records += [folder for path in paths for folder in written_relatives(view, path, name_of(service))]
    for path in sorted(set(map(name_of, records))):
        for tied in tied_copies(view, path, name_of(service)):
            if tied.node_id in view.nodes and not rules.allow(view.nodes[tied.node_id]):
                yield path, tied.node_id


def folder_record(view: View, path: str, places: Mapping[str, Nodes], now: Timestamp) -> Volume:
    """Return the folder's record with these services on these nodes.  A new record has no id."""
    record = copy_of(view.named(VOLUME, path) or Volume())
    record.spec.annotations.name = path
    for service, nodes in places.items():
        for left in [data for data in record.data if nodes and data.node_id not in nodes]:
            untie(record, left, service)
    known = {data.node_id: copy_of(data) for data in record.data}
    users = {data.node_id: set(claims_on(data)) - set(map(Claim, places)) for data in record.data}
    for service, nodes in places.items():
        for node_id in nodes:
            users.setdefault(node_id, set()).add(Claim(service))
    del record.data[:]
    for node_id, claims in sorted(users.items()):
        if claims:
            record.data.append(known.get(node_id) or Copy(node_id=node_id, created_at=now, state=Copy.STATE_PLANNED))
            set_claims(record.data[-1], sorted(claims, key=str))
            record.data[-1].only_found &= not any(node_id in nodes for nodes in places.values())
    return record


def _groups(services: Sequence[Service]) -> Iterator[list[Service]]:
    """Yield the services that are tied to each other, directly or through others."""
    paths = {path for service in services for path in folders_to_place(service.spec)}
    ties = [_ties(service.spec, paths) for service in services]
    tied: dict[str, list[int]] = {}
    for index, own in enumerate(ties):
        for tie in own:
            tied.setdefault(tie, []).append(index)
    for own in ties:
        group: set[int] = set()
        left = list(own)
        while left:
            joining = set(tied.pop(left.pop(), ())) - group
            group |= joining
            left += [tie for index in joining for tie in ties[index]]
        if group:
            yield [services[index] for index in sorted(group)]


def _ties(spec: ServiceSpec, paths: set[str]) -> set[str]:
    folders = {parent for path in folders_to_place(spec) for parent in with_parents(path) if parent in paths}
    volumes = {mount.source for mount in spec.task.container.mounts if kind_of(mount) is MountKind.VOLUME}
    return {*folders, *volumes, f"network of {shared_service(spec.task) or spec.annotations.name}"}


@dataclass(frozen=True, slots=True)
class _Member:
    """A service of a group."""

    service: Service
    task: Task  #: what its first task would be
    writes: dict[str, bool]  #: its `folders_to_place`
    admitted: Nodes  #: by its constraints and its volumes
    sources: dict[str, Nodes]  #: by path, where it finds the folder; without the paths that hold no service
    used: frozenset[str]  #: the paths in which it may have data
    of_one_copy: frozenset[str]  #: the local paths that several of its replicas write

    @property
    def reachable(self) -> Nodes:
        """The admitted nodes that have all of its folders, except those that no node has."""
        return self.admitted.intersection(*filter(None, self.sources.values()))


class _Bind(NamedTuple):
    """One of the paths of a service."""

    member: _Member
    path: str

    def shares_files_with(self, other: "_Bind") -> bool:
        """Say whether the other one is another service's, and one of the two may write what the other sees."""
        has_writer = self.member.writes[self.path] or other.member.writes[other.path]
        are_nested = is_below(self.path, other.path) or is_below(other.path, self.path)
        return other.member is not self.member and has_writer and are_nested


class _FolderPlacer:
    def __init__(self, before: View, after: View, survey: Survey, findings: Findings, placing: set[str]) -> None:
        self.places: Places = {}
        self._placing = placing  # the ids of the services
        self._before, self._view, self._findings = before, after, findings
        self._survey = survey
        self._answered = frozenset(survey.keys() & set(after.nodes))
        self._silent = frozenset(after.nodes) - self._answered
        self._found = {node_id: set(survey[node_id].paths) for node_id in self._answered}
        self._shared = {node_id: set(survey[node_id].shared_paths) for node_id in self._answered}
        self._homes_inside: dict[str, set[str]] = {}  # by path: the nodes of the recorded folders in it
        for path in map(name_of, filter(is_folder, after.volumes.values())):
            for parent in with_parents(path):
                self._homes_inside.setdefault(parent, set()).update(recorded_nodes(after, path))
        self._chooser = NodeChooser(after, self._answered)
        self._gathered: set[tuple[str, str]] = set()  # the ids of services, each with a path that it shares

    def place_group(self, services: Sequence[Service]) -> None:
        """Decide for services that belong on one node."""
        members = [self._member(service) for service in services]
        if cluster_version(self._view.cluster) >= Release(0, 8):
            self._gather_sharers(members)
        self._hold_common_folders(members)
        ranked = self._ranked(members)
        has_writer = any(member.writes[path] for member in members for path in member.sources)
        chosen: dict[str, list[Nodes]] = {}
        for member in members:
            nodes = self._choose(member, ranked, has_writer=has_writer)
            if nodes is None:
                continue
            for path in member.writes:
                self._object_if_lost(name_of(member.service), path)
                is_held = path in member.sources
                self.places.setdefault(path, {})[name_of(member.service)] = nodes if is_held else frozenset()
                if is_held:
                    self._report(member, path, nodes)
                    chosen.setdefault(path, []).append(nodes)
            if not nodes and len(member.admitted) > 1:
                written = {
                    path for path, writes in member.writes.items() if writes and not _nodes_with(self._shared, path)
                }
                self._findings.warnings.extend(warnings_about(self._view, member.service, written - member.used))
                self._warn_if_not_together(member)
            if len(nodes) == 1:
                self._chooser.give(min(nodes), member.task)
        self._warn_if_apart(chosen)

    # What is known

    def _member(self, service: Service) -> _Member:
        spec, rules = service.spec, NodeRules(service)
        task = first_task(service)
        admitted = frozenset(node.id for node in self._view.nodes.values() if rules.admit(node))
        for source, with_data in nodes_with_data(self._view, task):
            if not source.startswith("/"):  # the places of folders are being decided
                admitted = admitted & with_data or admitted
        paths, name = folders_to_place(spec), name_of(service)
        used = {path for path in paths if recorded_nodes(self._view, path, name)}
        if (old := self._before.services.get(service.id)) is not None:
            used.update(folders_to_place(old.spec))
        if not may_have_run(self._before, name):
            used.clear()
        used.update(path for path in paths if tied_copies(self._view, path, name))
        made = made_paths(spec.task)
        sources = {
            path: self._source(name, path, writes=paths[path], is_used=path in used) for path in paths if path in made
        }
        sources |= {path: self._plain_source(service, path, admitted) for path in paths if path not in made}
        of_one_copy = {path for path in paths_of_one_copy(self._view, service) if not _nodes_with(self._shared, path)}
        sources |= {path: self._source_of_all(name, path, sources[path]) for path in of_one_copy}
        held = {path: nodes for path, nodes in sources.items() if nodes is not None}
        return _Member(service, task, paths, admitted, held, frozenset(used), frozenset(of_one_copy))

    def _source_of_all(self, service: str, path: str, source: Nodes | None) -> Nodes | None:
        """Return the nodes among which the one for all replicas is chosen. A slot that has written decides."""
        if source is not None and len(source) <= 1:
            return source
        if tied := frozenset(copy.node_id for copy in tied_copies(self._view, path, service)):
            return tied if tied <= set(self._view.nodes) else None
        having = self._having(path)
        filled = PathFacts(self._view, self._survey, path).filled
        return source or self._data_of_others(service, path) or filled or having or None

    def _source(self, service: str, path: str, *, writes: bool, is_used: bool) -> Nodes | None:
        """Return where the service finds the path; None if anywhere, and no nodes if it has to be made."""
        found, shared = self._having(path), _nodes_with(self._shared, path)
        own = recorded_nodes(self._view, path, service)
        if shared:
            return None if found == self._answered else found | shared
        if not own and (tied := tied_copies(self._view, path, service)):
            own = frozenset(data.node_id for data in tied)
            if found == self._answered or not own <= found:  # its ties hold it, and make it wait for lost data
                return None
        if len(own) == 1 and (own <= found | self._silent or not found):
            return own
        if not (own or is_used) and (with_data := self._data_of_others(service, path)):
            return with_data
        # What the only node has is its own, if the service writes there: nodes that join later lack it.
        is_everywhere = found == self._answered and len(found) > int(writes)
        return None if is_everywhere else found | (own & self._silent)

    def _plain_source(self, service: Service, path: str, admitted: Nodes) -> Nodes | None:
        """Return where the service finds a path that its bind would not make; None if anywhere."""
        name, spec, facts = name_of(service), service.spec, PathFacts(self._view, self._survey, path)
        if facts.shared:
            return None
        if own := recorded_nodes(self._view, path, name) & admitted:
            return own
        if path not in new_paths(self._before, spec) or tied_copies(self._view, path, name):
            return None
        record = self._view.named(VOLUME, path)
        shares_files = spec.replicated.replicas <= 1 or (record is not None and record.of_containers)
        if (
            shares_files
            and not spec.task.placement.max_replicas
            and (nodes := self._data_of_others(name, path) & admitted)
        ):
            return nodes
        written = frozenset(data.node_id for data in written_copies(self._view, path))
        if (with_files := written | facts.filled) and (empty := facts.empty & admitted - written):
            self._findings.warnings.append(
                f"Service {name} may get the empty folder {path} of {self._names(empty)}, and not that of "
                f"{self._names(with_files)}; a constraint chooses its node."
            )
        return None

    def _data_of_others(self, service: str, path: str) -> Nodes:
        """Return where a path that is new to a service is in use, or has files while other nodes have it empty."""
        facts = PathFacts(self._view, self._survey, path)
        possible = facts.found | self._silent
        written = frozenset(data.node_id for data in written_copies(self._view, path))
        if in_use := written & possible:
            return in_use if len(in_use) == 1 else facts.filled | in_use
        if facts.filled:
            return facts.filled if facts.empty else self._join_stack(service, facts)
        related = recorded_nodes(self._view, path) | facts.written_inside | facts.written_around
        return related & (possible if facts.empty else self._silent) or self._join_stack(service, facts)

    def _join_stack(self, name: str, facts: PathFacts) -> Nodes:
        """Hold the other services of the stack that are about to share this folder, and return their node."""
        service = self._view.named(SERVICE, name) or Service()
        meeting = meeting_place(self._view, service, facts, self._placing)
        for other, path in meeting.binds:
            self.places.setdefault(path, {})[other] = meeting.nodes
        return meeting.nodes

    def _on_removed_nodes(self, service: str, path: str) -> list[Copy]:
        """Return the service's copies of the folder if no node of the cluster has one."""
        copies = (
            () if recorded_nodes(self._view, path, service) else copies_of(self._view, self._view.named(VOLUME, path))
        )
        return [copy for copy in copies if has_claim(copy, Claim(service))]

    def _may_be_returning(self, member: _Member) -> bool:
        """Say whether a machine that has just joined may have had a folder of the service as an earlier node."""
        view, name = self._view, name_of(member.service)
        for path in member.writes:
            is_left = any(has_left(view.nodes[node_id]) for node_id in recorded_nodes(view, path, name))
            if (is_left or self._on_removed_nodes(name, path)) and self._having(path) & newcomers(view):
                return True
        return False

    def _having(self, path: str) -> Nodes:
        return _nodes_with(self._found, path)

    def _running(self, member: _Member) -> Nodes:
        tasks = self._view.tasks_of_service(member.service.id).values()
        reported = frozenset(task.node_id for task in tasks if task.status.state == TASK_STATE_RUNNING)
        return reported & self._answered  # a lost node never reports the end of its tasks

    def _homes_of_relatives(self, path: str) -> Nodes:
        """Return the nodes of the recorded folders inside and around this one."""
        around = (recorded_nodes(self._view, parent) for parent in with_parents(path))
        return frozenset(self._homes_inside.get(path, ())).union(*around)

    # The choice

    def _ranked(self, members: Sequence[_Member]) -> list[str]:
        """Return all nodes, the best one for the whole group first."""
        paths = {path for member in members for path in member.sources}
        pulls = Pulls(
            needed=Counter(node_id for member in members for node_id in member.reachable),
            related=Counter(node_id for path in paths for node_id in self._homes_of_relatives(path)),
            running=Counter(node_id for member in members for node_id in self._running(member)),
        )
        return self._chooser.ranked([member.task for member in members], pulls)

    def _choose(self, member: _Member, ranked: Sequence[str], *, has_writer: bool) -> Nodes | None:
        """Return the nodes of the service's folders; None leaves its records as they are."""
        if self._may_be_returning(member):
            return None
        if not member.sources:
            return frozenset()
        name, existing = name_of(member.service), {path: nodes for path, nodes in member.sources.items() if nodes}
        common = frozenset(ranked).intersection(*existing.values())
        if not common:
            where = "; ".join(f"{path} is on {self._names(nodes)}" for path, nodes in existing.items())
            self._findings.warnings.append(f"No node has all folders of service {name}: {where}. Copy them to one.")
            return None
        is_complete = len(existing) == len(member.sources)
        if not member.admitted:
            if not is_complete:
                self._findings.warnings.append(
                    f"No node meets the constraints of service {name}; deploy again when one does, to make its folders."
                )
            return None
        needs_one_copy = has_writer and any(self._may_be_held(member, path) for path in member.sources)
        if is_complete and member.reachable and not needs_one_copy:
            return common
        with_copies = member.admitted.intersection(*map(self._having, existing))
        candidates = member.reachable & self._running(member) or member.reachable or with_copies or member.admitted
        return frozenset([next(node_id for node_id in ranked if node_id in candidates)])

    def _may_be_held(self, member: _Member, path: str) -> bool:
        """Say whether the service may be kept to one of several copies: not if it may have data in the others."""
        if path in member.of_one_copy or (member.service.id, path) in self._gathered:
            return True
        is_single = member.service.spec.replicated.replicas <= 1
        return is_single and path not in member.used and not _nodes_with(self._shared, path)

    def _gather_sharers(self, members: Sequence[_Member]) -> None:
        """Hold services on one node when they begin to share a folder that one of them writes."""
        binds = [_Bind(member, path) for member in members for path in member.writes if self._may_gather(member, path)]
        for bind in binds:
            member, path = bind
            if path in member.used or path not in new_paths(self._before, member.service.spec):
                continue
            if fellows := [other for other in binds if bind.shares_files_with(other)]:
                self._gather(bind, fellows)

    def _may_gather(self, member: _Member, path: str) -> bool:
        """Say whether the folder is on local disks, and the file lets all replicas have one copy of it."""
        if not self._having(path) or _nodes_with(self._shared, path):
            return False
        mounts = (mount for mount in member.service.spec.task.container.mounts if bound_path(mount) == path)
        return all(copies_for(self._view, member.service, mount) is Copies.ONE for mount in mounts)

    def _gather(self, new: _Bind, fellows: Sequence[_Bind]) -> None:
        """Bring a new bind to the node of its fellows. Those that have the folder already stay where they are."""
        binds = [new, *fellows]
        if not new.member.admitted.intersection(*(member.admitted for member, _ in fellows)):
            return
        homes = frozenset().union(*map(self._homes, fellows))
        if len(homes) > 1:
            self._findings.objections.append(
                f"Service {name_of(new.member.service)} would not see the same files in {new.path} as the other "
                f"services that mount it, which use those of {self._names(homes)}. Constrain them to one node, or "
                "give the mount 'x-any-node: true'."
            )
            return
        for member, path in binds:
            name = name_of(member.service)
            if tied_copies(self._view, path, name):  # its ties hold it, and make it wait for lost data
                continue
            self._gathered.add((member.service.id, path))
            if path not in member.sources:
                member.sources[path] = homes or self._data_of_others(name, path) or self._having(path)

    def _homes(self, bind: _Bind) -> Nodes:
        """Return the nodes on which a service uses the folder already, and may stay."""
        member, path = bind
        if path not in member.used:
            return frozenset()
        name = name_of(member.service)
        tied = frozenset(copy.node_id for copy in tied_copies(self._view, path, name))
        return (tied or self._running(member) or recorded_nodes(self._view, path, name)) & member.admitted

    def _hold_common_folders(self, members: Sequence[_Member]) -> None:
        """Let a path that all nodes have hold its services if they are about to share its files.

        That is so if it is empty and several bind it, or another one's folder is in it, as /srv/db is in /srv.
        """
        binding = Counter(parent for member in members for parent in _with_all_parents(member.writes))
        outer = {path for member in members for path in member.writes}
        for member in members:
            others = outer - member.writes.keys()
            binding.update(path for path in member.writes if not others.isdisjoint(with_parents(path)))
        written = {path for member in members for path, writes in member.writes.items() if writes}
        facts = {path: PathFacts(self._view, self._survey, path) for path in written if binding[path] > 1}
        common = {path for path, found in facts.items() if found.empty and not found.filled}
        common = {path for path in common if all(self._may_be_held(one, path) for one in members if path in one.writes)}
        common |= _with_all_parents([*common, *(path for member in members for path in member.sources)])
        for member in members:
            for path in member.writes:
                if path in common and self._may_be_held(member, path):
                    member.sources.setdefault(path, self._having(path))

    # What the user learns

    def _report(self, member: _Member, path: str, nodes: Nodes) -> None:
        name, findings, where = name_of(member.service), self._findings, self._names(nodes)
        recorded = recorded_nodes(self._view, path, name)
        had, is_used = recorded or member.sources[path], path in member.used
        if had and had.isdisjoint(nodes):
            (findings.objections if is_used else findings.warnings).append(
                f"Service {name} gets the folder {path} of {where}, and not that of {self._names(had)}; nothing is "
                "copied."
            )
        elif not had and (unknown := self._silent & member.admitted - nodes):
            # A node that has been down for long must not hold up every new service.
            is_likely = is_used or not all(map(self._view.node_is_gone, unknown))
            (findings.objections if is_likely else findings.warnings).append(
                f"Service {name} gets an empty folder {path}, although {self._names(unknown)} did not answer and may "
                "have it."
            )
        is_there = bool(nodes & self._having(path) or nodes & had & self._silent)
        copy = copy_on(self._view.named(VOLUME, path), min(nodes))
        absent = "is missing" if copy is not None and holds_data(copy) else "is made"
        is_known = is_there and recorded == nodes
        (findings.reminders if is_known else findings.notes).append(
            f"The folder {path} {'is' if is_there else absent} on {where}; service {name} runs only there."
        )

    def _object_if_lost(self, service: str, path: str) -> None:
        if tied_copies(self._view, path, service):  # it waits for a restore, which needs it deployed
            return
        if own := self._on_removed_nodes(service, path):
            self._findings.objections.append(
                f"Service {service} does not get the folder {path} that it had on the removed node "
                f"{place_of(self._view, own[0])}, unless that machine joins again first."
            )
        elif not recorded_nodes(self._view, path) and (lost := written_copies(self._view, path)):
            self._findings.warnings.append(
                f"Service {service} does not get the files that {path} has on the removed node "
                f"{place_of(self._view, lost[0])}."
            )

    def _warn_if_not_together(self, member: _Member) -> None:
        """Warn if nothing holds a service that begins to share a written folder with another one of its stack."""
        stack = stack_of(member.service)
        paths = [path for path in new_paths(self._before, member.service.spec) if not _nodes_with(self._shared, path)]
        fellows = members_of(self._view, SERVICE, stack) if stack and paths else ()
        for other in sorted(fellows, key=name_of):
            if other.id == member.service.id or other.pending_delete or other.retiring.pruned:
                continue
            for path, (theirs, writes) in product(sorted(paths), folders_to_place(other.spec).items()):
                if (writes or member.writes[path]) and (is_below(path, theirs) or is_below(theirs, path)):
                    self._findings.warnings.append(
                        f"The services that mount {max(path, theirs, key=len)} may run on different nodes, where they "
                        "do not see the same files. Constrain them to one node, or give the mounts 'x-any-node: true'."
                    )

    def _warn_if_apart(self, chosen: Mapping[str, Sequence[Nodes]]) -> None:
        for path, own in chosen.items():
            around = [nodes for parent in with_parents(path) for nodes in chosen.get(parent, ())]
            if not own[0].intersection(*around) and not _nodes_with(self._shared, path):
                self._findings.warnings.append(
                    f"The services that mount {path} do not see the same files: their constraints or their other data "
                    f"keep them on different nodes ({self._names(own[0].union(*around))})."
                )

    def _names(self, nodes: Nodes) -> str:
        return node_names(self._view, nodes)


def _nodes_with(paths_by_node: Mapping[str, set[str]], path: str) -> Nodes:
    return frozenset(node_id for node_id, paths in paths_by_node.items() if path in paths)


def _with_all_parents(paths: Iterable[str]) -> set[str]:
    return {parent for path in paths for parent in with_parents(path)}
