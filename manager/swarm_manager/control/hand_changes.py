"""A rollback undoes deploys, and leaves the data that a user has given a secret or config by hand since.

The earlier value may be a password that was revoked.
"""

from swarm_api.kinds import CONFIG, SECRET, kind_of
from swarm_api.objects_pb2 import Config, Secret, Service
from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.control.versions import versions_of
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing
from swarm_manager.core.state.objects import copy_of, data_references
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def version_to_restore(view: View, recorded: Secret | Config) -> Secret | Config:
    """Return the last version that was set by hand after this one, or else this one."""
    name = permission_name(recorded)
    current = view.named(SECRET, name) if isinstance(recorded, Secret) else view.named(CONFIG, name)
    if current is None or not recorded.replaced_by:
        return recorded
    if current.set_by_hand:
        return current
    by_hand = (version for version in versions_of(view, current) if version.set_by_hand)
    return max([recorded, *by_hand], key=lambda version: ns(version.meta.created_at))


def keeping_hand_changes(view: View, service: Service, earlier: ServiceSpec) -> tuple[ServiceSpec, list[str]]:
    """Return the earlier spec with the versions that were set by hand since, and a sentence for each.

    If those are all that the rollback would undo, they are what the user means, and go back.
    """
    spec, warnings = copy_of(earlier), []
    in_use = set(data_references(service.spec.task.container))
    for secret in spec.task.container.secrets:
        if kept := _changed_by_hand(view, view.secrets.get(secret.secret_id), in_use):
            secret.secret_id = kept.id
            warnings.append(left_as_changed(kept))
    for config in spec.task.container.configs:
        if kept := _changed_by_hand(view, view.configs.get(config.config_id), in_use):
            config.config_id = kept.id
            warnings.append(left_as_changed(kept))
    return (spec, warnings) if is_replacing(service.spec, spec) else (earlier, [])


def _changed_by_hand(view: View, recorded: Secret | Config | None, in_use: set[str]) -> Secret | Config | None:
    if recorded is None or recorded.id in in_use:
        return None
    version = version_to_restore(view, recorded)
    return version if version.id != recorded.id else None


def left_as_changed(version: Secret | Config) -> str:
    """Return the sentence that says so."""
    noun, name = kind_of(version).noun, permission_name(version)
    return (
        f"The {noun} {name} was changed by hand since, so it does not go back to its earlier data; "
        f"'swarm-cli {noun} update {name} FILE' changes it."
    )
