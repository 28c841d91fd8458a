"""Whether a service can be created or updated as its spec says, in the present state."""

from collections.abc import Iterable, Sequence
from shlex import quote

from swarm_api.defaults import MAX_TASKS_SIZE_BYTES
from swarm_api.kinds import CONFIG, NETWORK, SECRET, SERVICE, VOLUME, is_removed
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.spec.host_paths import folder_of, forbidden_source
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import is_network, shared_service
from swarm_api.spec.privileges import privileges
from swarm_api.spec.validation_common import cycle_problem, find_cycle
from swarm_api.specs_pb2 import PrivilegePolicy, ServiceSpec, TaskSpec
from swarm_api.states import has_options, is_standalone
from swarm_api.text._quoting import shell_word
from swarm_api.text.enums import label
from swarm_api.types_pb2 import Mount, Remedy

from swarm_manager.control.checks.backup_checks import check_policy, refuse_restore_without_method
from swarm_manager.control.checks.port_checks import refuse_taken_ports
from swarm_manager.control.checks.quota_checks import take_default_memory
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.permitted import namespace_to_allow, require, sees
from swarm_manager.control.references import macvlans_of, references, refuse_taken_name, resolve
from swarm_manager.core.access.teams import has_team_default, policy_for
from swarm_manager.core.allocate.closed_ports import close_by_default, keep_closed
from swarm_manager.core.orchestrate.specs.manual_jobs import may_change_mode
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.orchestrate.specs.spec_changes import spec_before_update
from swarm_manager.core.orchestrate.specs.task_template import cluster_attachments
from swarm_manager.core.routes.declared import secret_names, why_unreachable
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.time_zones import zone_of

_SHOWN = 60  # characters of a value: a security profile may have thousands
_UPDATED = frozenset({UpdateStatus.STATE_COMPLETED, UpdateStatus.STATE_ROLLBACK_COMPLETED})


def resolve_spec(
    view: View,
    spec: ServiceSpec,
    existing: Service | None = None,
    *,
    of_container: bool = False,
    is_rollback: bool = False,
) -> ServiceSpec:
    """The spec as it is stored: with the ids of the networks, secrets and configs that it names.

    `existing` is the service that gets it; None for a new one. Raises ManagerError with the reason when that is not
    possible. `of_container`: the request is one of standalone.proto.
    """
    check_spec(spec)
    resolved = copy_of(spec)
    name = spec.annotations.name
    if not of_container and (spec.task.HasField("standalone") or (existing is not None and is_standalone(existing))):
        raise RefusedError(f"Service {name} is a standalone container; create and change it with Docker's commands.")
    if existing is None:
        refuse_taken_name(view, SERVICE, name)
    else:
        _refuse_other_name_or_mode(view, existing, spec)
    _resolve_references(view, resolved, existing)
    _resolve_routes(view, resolved, existing)
    _take_volume_options(view, resolved)
    if not is_rollback:
        take_default_memory(view, resolved, existing)
        close_by_default(view, resolved, existing)
        refuse_restore_without_method(view, resolved, existing)
    elif existing is not None:
        keep_closed(view, resolved, existing.spec)
    _refuse_too_many_copies(resolved)
    if not of_container:  # that claims its ports when it is started
        refuse_taken_ports(view, resolved, existing)
    refuse_privileges(view, resolved, existing)
    for backup in spec.backups:
        if existing is None or backup not in existing.spec.backups:
            check_policy(view, backup.policy, f"The backup of {backup.path} in service {name}", may_wait=True)
    zone = resolved.schedule.time_zone
    if zone_of(zone) is None:
        raise RefusedError(
            f"Service {name} has the time zone {zone}, which this manager does not know; use an IANA name such as "
            "Europe/Berlin, or install the package tzdata on the managers."
        )
    return resolved


def refuse_cycle(view: View, services: Iterable[Service]) -> None:
    """Raise RefusedError when these services, as they would be stored, wait for each other or for a cycle of others."""
    new = {service.spec.annotations.name: service for service in services}

    def awaited(name: str) -> list[str]:
        service = new.get(name) or view.named(SERVICE, name)
        named = [needed.service for needed in service.spec.depends_on] if service else []
        return [view.services[text].spec.annotations.name if text in view.services else text for text in named]

    if cycle := find_cycle(new, awaited):
        raise RefusedError(f"{cycle_problem(cycle)[:-1]}, so none of these services would ever start.")


def refuse_unfit_partners(view: View, services: Iterable[Service]) -> None:
    """Raise ManagerError if one of these services, as it would be stored, is a sidecar of one that cannot have it.

    That includes the sidecars that a service has already.
    """
    new = {service.spec.annotations.name: service for service in services}
    sidecars = dict(new)
    for service in new.values():
        for service_id in sidecars_of(view, service):
            sidecars.setdefault(view.services[service_id].spec.annotations.name, view.services[service_id])
    for name, sidecar in sidecars.items():
        partner_name = shared_service(sidecar.spec.task)
        if not partner_name or sidecar.pending_delete:
            continue
        partner = new.get(partner_name) or view.named(SERVICE, partner_name)
        if partner is None or (name in new and not sees(view)(partner)):
            raise NotFoundError(
                f"Service {name} shares the network of the service {partner_name!r}, which does not exist; create it "
                "first."
            )
        if why := _why_unfit(sidecar.spec, partner.spec):
            raise RefusedError(f"Service {name} cannot share the network of service {partner_name}, {why}.")


def _why_unfit(sidecar: ServiceSpec, partner: ServiceSpec) -> str:
    if is_job(partner) or (partner.WhichOneof("mode") == "global") != (sidecar.WhichOneof("mode") == "global"):
        return "whose tasks are not in pairs with its own: both must be replicated, or both global"
    if mode := next((a.target for a in partner.task.networks if not is_network(a.target)), ""):
        return f"which has no network of its own: its network is {mode}"
    return ""


def _refuse_other_name_or_mode(view: View, existing: Service, new: ServiceSpec) -> None:
    old = existing.spec
    name = old.annotations.name
    if new.annotations.name != name:
        raise RefusedError(
            f"Service {name} cannot be renamed to {new.annotations.name}; create a new service and remove this one."
        )
    before, after = ((spec.WhichOneof("mode") or "replicated").replace("_", " ") for spec in (old, new))
    if before != after and not may_change_mode(view, existing, new):
        raise RefusedError(
            f"The mode of service {name} cannot change from {before} to {after}; remove it and create it again."
        )


def _refuse_too_many_copies(spec: ServiceSpec) -> None:
    """Each task has a copy of the spec, and one plan makes all of them: every leader would run out of memory."""
    count = spec.replicated.replicas or spec.replicated_job.total_completions or spec.replicated_job.max_concurrent
    count = max(count, spec.autoscale.max_replicas)
    if (size_bytes := count * spec.ByteSize()) > MAX_TASKS_SIZE_BYTES:
        raise RefusedError(
            f"The {count} tasks of service {spec.annotations.name} would take {size_bytes >> 20} MiB of each manager's "
            f"memory, and a service gets at most {MAX_TASKS_SIZE_BYTES >> 20} MiB; use fewer, or move long values into "
            "configs."
        )


def _resolve_references(view: View, spec: ServiceSpec, existing: Service | None) -> None:
    user = f"Service {spec.annotations.name}"
    known = set() if existing is None else set(references(existing.spec.task))
    for attachment in cluster_attachments(spec.task):
        network = resolve(view, NETWORK, attachment.target, user, known)
        if network.spec.ingress and network.id not in known:
            raise RefusedError(
                f"{user} names the ingress network, which carries only published ports; name another network."
            )
        attachment.target = network.id
    for wanted_secret in spec.task.container.secrets:
        secret = resolve(view, SECRET, wanted_secret.secret_id or wanted_secret.secret_name, user, known)
        wanted_secret.secret_id, wanted_secret.secret_name = secret.id, secret.spec.annotations.name
    had = () if existing is None else existing.spec.task.container.configs
    unchanged = {(config.config_id, config.config_name) for config in had}
    for wanted_config in spec.task.container.configs:
        if (wanted_config.config_id, wanted_config.config_name) in unchanged:
            continue  # an old version has another name by now, which would replace the tasks
        config = resolve(view, CONFIG, wanted_config.config_id or wanted_config.config_name, user, known)
        wanted_config.config_id, wanted_config.config_name = config.id, config.spec.annotations.name


def _resolve_routes(view: View, spec: ServiceSpec, existing: Service | None) -> None:
    """Refuse routes that cannot reach the tasks, and replace the ids of their secrets with names."""
    if spec.routes and (reason := why_unreachable(spec)):
        raise RefusedError(reason)
    user = f"A route of service {spec.annotations.name}"
    known = set() if existing is None else secret_names(existing.spec.routes)
    for text in sorted(secret_names(spec.routes) - known):
        secret = resolve(view, SECRET, text, user)
        if secret.replaced_by:
            raise RefusedError(f"{user} names {text}, an old version of a secret; routes always use the latest.")
        for route in spec.routes:
            if route.certificate_secret == text:
                route.certificate_secret = secret.spec.annotations.name
            if route.basic_auth.secret == text:
                route.basic_auth.secret = secret.spec.annotations.name


def refuse_privileges(view: View, spec: ServiceSpec, existing: Service | None) -> None:
    """Refuse new privileges only: under a stricter policy, a service that has them can still be scaled.

    Another image, command or hook would have them too, which is equivalent to entering the container
    (relay/entry.py). So a changed container keeps them only if the caller may change policies.
    """
    name = spec.annotations.name
    allowed = grants(view).for_privileges
    policy, bind_roots = policy_for(view, allowed, name)
    task = _with_networks_of_partner(view, spec.task)
    macvlans = macvlans_of(view, task)
    before = TaskSpec() if existing is None else _with_networks_of_partner(view, existing.spec.task)
    is_same = existing is not None and _what_runs_where(existing.spec) == _what_runs_where(spec)
    keeps = is_same or allowed.may("update", "policy", "")

    def asked(policy: PrivilegePolicy.ValueType, roots: Sequence[str] = bind_roots) -> list[str]:
        had = privileges(before, policy, roots, macvlans) if keeps else []
        return [text for text in privileges(task, policy, roots, macvlans) if text not in had]

    if refused := asked(policy):
        shown = ", ".join(text if len(text) <= _SHOWN else f"{text[:_SHOWN]}..." for text in refused)
        roots = [*bind_roots, *_other_folders(spec, bind_roots)]
        cost = ""
        if policy == PrivilegePolicy.PRIVILEGE_POLICY_RESTRICTED and not asked(policy, roots):
            enough = " ".join(["restricted", *(f"--bind-root {shell_word(root)}" for root in roots)])
            cost = ", but no more builds" if has_team_default(view, allowed, name) else ""
        else:
            enough = "privileged" if asked(PrivilegePolicy.PRIVILEGE_POLICY_BASELINE) else "baseline"
        raise RefusedError(
            f"Service {name} asks for {shown}, which the policy {label(PrivilegePolicy, policy)} does not allow",
            Remedy(
                action="Do without it, or have an admin allow it in the namespace's policy.",
                cli=f"do without it, or ask an admin: 'swarm-cli cluster update --policy {enough} --namespace "
                f"{namespace_to_allow(view, name)}' allows it{cost}",
                rpc="UpdateCluster",
            ),
        )


def _with_networks_of_partner(view: View, task: TaskSpec) -> TaskSpec:
    """The task; of a sidecar, with the networks that its partner is in or returns to if its update fails."""
    partner = view.named(SERVICE, name) if (name := shared_service(task)) else None
    if partner is None or not sees(view)(partner):  # `refuse_unfit_partners` says so
        return task
    specs = [partner.spec.task, *(one.spec for one in view.tasks_of_service(partner.id).values() if is_live(one))]
    if partner.update_status.state not in _UPDATED and (earlier := spec_before_update(partner)) is not None:
        specs.append(earlier.task)
    joined = copy_of(task)
    for target in sorted({attachment.target for spec in specs for attachment in cluster_attachments(spec)}):
        joined.networks.add(target=target)
    return joined


def _what_runs_where(spec: ServiceSpec) -> tuple[object, ...]:
    """The parts of a spec that decide what runs, and on which nodes. Labels count where a template may read them."""
    task, container = spec.task, spec.task.container
    uses_labels = container.secrets or container.configs or b".Service.Labels" in container.SerializeToString()
    labels = dict(spec.annotations.labels) if uses_labels else {}
    return container, task.log_driver, task.placement, list(task.networks), labels, list(spec.backups)


def _other_folders(spec: ServiceSpec, roots: Sequence[str]) -> list[str]:
    """The folders outside of `roots` that the service mounts, without those that a command line cannot simply name."""
    folders = (folder_of(mount) for mount in spec.task.container.mounts if forbidden_source(mount, roots))
    return [folder for folder in dict.fromkeys(folders) if folder and quote(folder) == folder]


def _take_volume_options(view: View, spec: ServiceSpec) -> None:
    """Give each mount the driver and the options of its volume, so that policies and nodes see them."""
    for mount in spec.task.container.mounts:
        volume = view.named(VOLUME, mount.source) if mount.type == Mount.TYPE_VOLUME else None
        if volume is None or is_removed(volume) or not has_options(volume):
            continue
        own = (mount.volume_driver or "local", dict(mount.volume_driver_opts))
        if own == (volume.spec.driver or "local", dict(volume.spec.driver_opts)):
            continue
        require(view, ["use"], VOLUME.noun, mount.source)
        if own != ("local", {}):
            raise RefusedError(f"Volume {mount.source} was created with other options; leave them out of the mount.")
        mount.volume_driver = volume.spec.driver
        mount.volume_driver_opts.update(volume.spec.driver_opts)
