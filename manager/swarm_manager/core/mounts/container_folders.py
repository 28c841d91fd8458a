"""Decides on which nodes a new container has the paths that it binds.

Theory of operation
    Docker's clients believe in one machine, on which a path means the same files for every container.  They replace a
    container by one of another name, and have no way to consent to anything.  So the path alone decides, in this order:
    the node on which it has been written, those of written folders inside it, those that have files in it, and that of
    a written folder around it.  A new folder is made next to its nearest parent, usually the user's project.

    Only a constraint takes a container away from its files, with a warning.  If their node is lost, it is refused.
    The result is recorded as that of a deploy is (`folder_places.py`), and holds the container from then on.
"""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec.host_paths import data_folder, is_below, with_parents
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.data.claims import services_of
from swarm_manager.core.data.copies import Copy, copies_of, copy_on, holds_data, place_of
from swarm_manager.core.data.folders import is_tied, recorded_nodes
from swarm_manager.core.data.mounts import bound_paths, machine_paths, made_paths
from swarm_manager.core.mounts.findings import MountTerms
from swarm_manager.core.mounts.folder_places import folder_record
from swarm_manager.core.mounts.path_facts import Nodes, PathFacts, node_names, written_copies
from swarm_manager.core.mounts.placing import NodeChooser, Pulls, first_task
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.schedule.projects import partner_node, preferred_node
from swarm_manager.core.schedule.ways_out import give_up_command, restore_recorded
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

_MAX_PARENTS = 4  # that the nodes look for
_TEMPORARY_ID = re.compile(r"^[0-9a-f]{12}_|[_.][0-9a-f]{12}$")


class FolderError(Exception):
    """No node can give the container its files."""

    def __init__(self, cause: str, remedy: Remedy | None = None) -> None:
        super().__init__(cause)
        self.cause, self.remedy = cause, remedy


@dataclass(frozen=True, slots=True)
class _Source:
    """Where a container finds one path."""

    facts: PathFacts
    needed: Nodes  #: it must have one of these; none: any node will do
    preferred: Nodes = frozenset()


def near_parents(path: str) -> Iterator[str]:
    """Yield the folders around the path that may tell where a new one belongs."""
    return islice(with_parents(path), 1, _MAX_PARENTS + 1)


def place_container(view: View, container: Service, terms: MountTerms, now: Timestamp) -> None:
    """Add the records of the container's folders, and the warnings about them, to `terms`.  Raises FolderError."""
    if bound_paths(container.spec.task):
        _ContainerPlacer(view, container, terms).place(now)


class _ContainerPlacer:
    def __init__(self, view: View, container: Service, terms: MountTerms) -> None:
        self._view, self._container, self._terms = view, container, terms
        self._name = name_of(container)
        self._survey = terms.survey or {}
        self._writes = bound_paths(container.spec.task)
        self._made = made_paths(container.spec.task)
        rules = NodeRules(container)
        self._excluded = frozenset(node.id for node in view.nodes.values() if not rules.allow(node))
        self._allowed = frozenset(view.nodes) - self._excluded

    def place(self, now: Timestamp) -> None:
        """Decide for all paths together."""
        if not self._allowed:  # the scheduler says why
            return
        paths = (PathFacts(self._view, self._survey, path) for path in self._writes)
        sources = list(filter(None, map(self._source, paths)))
        for path in sorted(self._writes.keys() - {source.facts.path for source in sources}):
            if recorded_nodes(self._view, path, self._name):  # for an earlier container of this name
                self._terms.records[path] = folder_record(self._view, path, {self._name: frozenset()}, now)
        if not sources:
            return
        nodes = self._choose(sources)
        for source in sources:
            self._refuse_lost(source.facts, nodes)
        for source in sources:
            self._terms.findings.warnings.extend(self._warnings(source.facts, nodes))
            self._record(source.facts, nodes, now)

    # What is known

    def _source(self, facts: PathFacts) -> _Source | None:
        """Return where the container finds the path; None if it does not depend on the node."""
        excluded = self._excluded
        if facts.path in machine_paths(self._container.spec.task):
            having = facts.filled - excluded
            return _Source(facts, having) if having and facts.filled != facts.answered else None
        if facts.shared:
            having = facts.shared | facts.filled
            return None if having >= self._allowed else _Source(facts, having - excluded)
        if homes := [copy for copy in self._homes(facts) if copy.node_id not in excluded]:
            best = min(homes, key=lambda copy: self._rank_home(facts, copy))
            return _Source(facts, frozenset([best.node_id]))
        filled, inside = facts.filled - excluded, facts.written_inside - excluded
        is_read_anywhere = not self._writes[facts.path] and len(facts.filled) > 1 and facts.filled == facts.answered
        if is_read_anywhere:
            inside &= facts.answered
        if inside:
            return _Source(facts, inside | filled, inside)
        around = facts.written_around - excluded
        if filled:
            is_free = is_read_anywhere and not around and filled == self._allowed
            return None if is_free else _Source(facts, filled, around)
        read = frozenset(copy.node_id for copy in copies_of(self._view, self._view.named(VOLUME, facts.path)))
        if silent := (around or read - excluded) - facts.answered:
            return _Source(facts, silent)
        found = facts.found - excluded
        if facts.path in self._made:
            return _Source(facts, frozenset(), around or read - excluded or found)
        return _Source(facts, found, around) if found else None  # its node refuses it, as an engine does

    def _homes(self, facts: PathFacts) -> list[Copy]:
        return [copy for copy in written_copies(self._view, facts.path) if not self._was_deleted(facts, copy)]

    def _rank_home(self, facts: PathFacts, copy: Copy) -> tuple[bool, bool, int]:
        return not self._is_own(copy), copy.node_id in facts.empty, ns(copy.created_at)

    def _is_own(self, copy: Copy) -> bool:
        """Say whether a container of this name had the copy. Compose joins an id to the name while it recreates one."""
        return _TEMPORARY_ID.sub("", self._name) in services_of(copy)

    def _was_deleted(self, facts: PathFacts, copy: Copy) -> bool:
        """Say whether the folder is gone from its node, and neither a service nor a restore waits for it."""
        earlier = copy_on((self._terms.surveyed or self._view).named(VOLUME, facts.path), copy.node_id)
        if earlier is None or not holds_data(earlier) or earlier.id != copy.id:  # the answer may be older than it
            return False
        users = filter(None, (self._view.named(SERVICE, name) for name in services_of(copy)))
        if copy.node_id not in facts.answered or is_tied(copy) or not all(map(is_standalone, users)):
            return False
        is_replaced = copy.node_id in facts.empty and copy.id not in ("", facts.seen[copy.node_id].id)
        return is_replaced or copy.node_id not in facts.found

    # The choice

    def _choose(self, sources: list[_Source]) -> Nodes:
        """Return one node, or all that have the files which the container only reads."""
        needed = {source.facts.path: source.needed for source in sources if source.needed}
        nodes = frozenset.intersection(*needed.values()) if needed else self._allowed
        if not nodes:
            where = "; ".join(f"{path} is on {node_names(self._view, having)}" for path, having in needed.items())
            raise FolderError(
                f"No node has all paths that the container binds: {where}. Move the files to one of these nodes, and "
                "remove the folders that they leave."
            )
        if all(source.needed and not source.preferred and not self._is_written(source.facts) for source in sources):
            return nodes
        return frozenset([self._best(nodes, sources)])

    def _is_written(self, facts: PathFacts) -> bool:
        return self._writes[facts.path] and not facts.shared

    def _best(self, nodes: Nodes, sources: list[_Source]) -> str:
        view, task = self._view, first_task(self._container)
        mounts = task.spec.container.mounts
        for mount in list(filter(data_folder, mounts)):  # their places are being decided
            mounts.remove(mount)
        pulls = Pulls(needed=Counter([partner_node(view, task.spec)]), related=Counter())
        for source in sources:
            (pulls.related if source.needed else pulls.preferred).update(source.preferred)
        parents = {parent for source in sources for parent in near_parents(source.facts.path)}
        pulls.near.update({key: len(parents.intersection(answer.paths)) for key, answer in self._survey.items()})
        pulls.home.update([preferred_node(view, self._container.spec.task)])
        ranked = NodeChooser(view, self._survey).ranked([task], pulls)
        return next((node_id for node_id in ranked if node_id in nodes), min(nodes))

    def _record(self, facts: PathFacts, nodes: Nodes, now: Timestamp) -> None:
        known = self._view.named(VOLUME, facts.path)
        record = folder_record(self._view, facts.path, {self._name: nodes}, now)
        record.of_containers = True
        for copy in list(record.data):
            old = copy_on(known, copy.node_id)
            is_deleted = old is not None and self._was_deleted(facts, old)
            if copy.node_id in nodes:
                copy.only_found = not self._is_written(facts) and (old is None or old.only_found)
                if is_deleted:
                    copy.state, copy.id = Copy.STATE_PLANNED, ""
                elif copy.state == Copy.STATE_MISSING and copy.node_id in facts.filled:  # its files are back
                    copy.state, copy.id = Copy.STATE_PRESENT, ""
            elif is_deleted:  # its containers still wait for it, but no new one does
                copy.only_found = True
        self._terms.records[facts.path] = record

    # What the user learns

    def _refuse_lost(self, facts: PathFacts, nodes: Nodes) -> None:
        view = self._view
        if not all(map(view.node_is_gone, nodes)):
            return
        for folder in sorted(view.volumes.values(), key=lambda volume: name_of(volume) != facts.path):
            is_related = is_below(name_of(folder), facts.path) or is_below(facts.path, name_of(folder))
            if is_related and (copy := copy_on(folder, min(nodes))) is not None:
                raise _out_of_reach(view, folder, copy)

    def _warnings(self, facts: PathFacts, nodes: Nodes) -> Iterator[str]:
        if nodes <= facts.shared:
            return
        view, path, where = self._view, facts.path, node_names(self._view, nodes)
        copies = copies_of(view, view.named(VOLUME, path))
        homes = frozenset(copy.node_id for copy in self._homes(facts))
        others = homes | facts.written_inside
        is_own = any(copy.node_id in nodes and self._is_own(copy) for copy in copies)
        if is_own and nodes <= facts.filled:
            return
        if not nodes <= homes:
            others |= facts.written_around
        if not nodes <= facts.filled or (self._is_written(facts) and not homes):
            others |= facts.filled
        if others := others - nodes:
            yield f"The container gets {path} of {where}, not that of {node_names(view, others)}; nothing is copied."
        elif any(self._was_deleted(facts, copy) for copy in copies) and not nodes <= facts.filled:
            yield f"The folder {path} was deleted or replaced, so the container gets an empty one on {where}."
        elif not (homes or facts.filled) and nodes <= facts.answered:
            if silent := self._allowed - facts.answered:
                yield _about_silent_nodes(view, path, silent)
            elif not facts.found and len(view.nodes) > 1:
                yield f"No node has {path}, so the container gets an empty folder on {where}."
            elif not self._writes[path] and len(view.nodes) > 1:
                yield f"No node has files in {path}, so the container reads an empty folder on {where}."


def _about_silent_nodes(view: View, path: str, silent: Nodes) -> str:
    """Warn of nodes that are down, which must not hold up every new folder. Raise FolderError for ready ones."""
    doubt = f"{node_names(view, silent)} did not answer and may have it"
    if not all(map(view.node_is_gone, silent)):
        raise FolderError(f"The folder {path} would be empty, and {doubt}; try again, or name a node in a constraint.")
    return f"The container gets an empty folder {path}, although {doubt}."


def _out_of_reach(view: View, folder: Volume, copy: Copy) -> FolderError:
    state = "is down" if copy.node_id in view.nodes else "was removed"
    ways = filter(None, ["bring the node back", restore_recorded(view, folder, copy)])
    remedy = Remedy(
        action="Bring the node back, or give up the folder to start empty.",
        cli=f"{', '.join(ways)}, or start empty after '{give_up_command(view, folder, copy)}'",
        rpc="DeleteVolumes",
        target=name_of(folder),
    )
    return FolderError(f"The files of {name_of(folder)} are on node {place_of(view, copy)}, which {state}", remedy)
