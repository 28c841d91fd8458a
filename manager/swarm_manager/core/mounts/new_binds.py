"""The paths that a service begins to bind, outside of a deploy or with a mount that would not make them."""

from swarm_api.kinds import SERVICE, VOLUME, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_on_every_node
from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.core.data.folders import recorded_nodes
from swarm_manager.core.data.mounts import bound_paths
from swarm_manager.core.mounts.findings import MountTerms
from swarm_manager.core.mounts.folder_places import Places, folders_to_place
from swarm_manager.core.mounts.path_facts import PathFacts, node_names, written_copies
from swarm_manager.core.orchestrate.enforce import NodeRules
from swarm_manager.core.state.snapshot import View


def new_paths(view: View, spec: ServiceSpec) -> set[str]:
    """Return the paths that the service has yet to find. A one-off task has those of its service."""
    if is_on_every_node(spec) or spec.task.one_off:
        return set()
    paths = set(bound_paths(spec.task))
    old = view.named(SERVICE, spec.annotations.name)
    if old is None or old.spec.task.placement != spec.task.placement:
        return paths
    return paths.difference(bound_paths(old.spec.task))


def unshared_folders(view: View, service: Service, terms: MountTerms) -> list[str]:
    """Return the folders that each replica of a service without a stack gets from its own node, as in Swarm."""
    spec = service.spec
    paths = sorted(folders_to_place(spec))
    if spec.task.placement.max_replicas:
        return paths
    has_files = any(recorded_nodes(view, path) or PathFacts(view, terms.survey or {}, path).filled for path in paths)
    return paths if spec.replicated.replicas > 1 and not has_files else []


def follow_plain_binds(view: View, service: Service, terms: MountTerms, places: Places) -> None:
    """Hold the service where containers write a path, or else warn of the nodes that have other files there.

    A node that lacks the path rejects the task, so these are the only ones on which it could start without its files.
    """
    name, rules = name_of(service), NodeRules(service)
    for path in sorted(new_paths(view, service.spec).difference(folders_to_place(service.spec))):
        facts = PathFacts(view, terms.survey or {}, path)
        if facts.shared:
            continue
        allowed = frozenset(node.id for node in view.nodes.values() if rules.allow(node))
        homes = frozenset(copy.node_id for copy in written_copies(view, path))
        record = view.named(VOLUME, path)
        may_be_held = record is not None and record.of_containers and not service.spec.task.placement.max_replicas
        if may_be_held and (nodes := homes & allowed):
            places.setdefault(path, {})[name] = nodes
            where = node_names(view, nodes)
            terms.findings.notes.append(f"The folder {path} is on {where}; service {name} runs only there.")
        elif (with_files := homes | facts.filled) and (empty := facts.empty & allowed - homes):
            terms.findings.warnings.append(
                f"Service {name} may get the empty folder {path} of {node_names(view, empty)}, and not that of "
                f"{node_names(view, with_files)}; a constraint chooses its node."
            )
