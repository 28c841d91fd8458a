"""Finds settings of volumes that cannot take effect: an engine ignores those of a volume that it has already."""

from collections.abc import Iterator

from swarm_api.kinds import SERVICE
from swarm_api.naming import PREVIEW_LABEL, STACK_LABEL
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.mounts.hidden_data import has_data
from swarm_manager.core.state.snapshot import View


def with_new_settings(view: View, spec: ServiceSpec) -> Iterator[tuple[Mount, Mount | None]]:
    """Yield each mount that states settings which the service lacks so far, with its present mount of that volume."""
    service = view.named(SERVICE, spec.annotations.name)
    present = {mount.source: mount for mount in service.spec.task.container.mounts} if service else {}
    for mount in spec.task.container.mounts:
        states_settings = mount.volume_driver or mount.volume_driver_opts or mount.volume_labels
        if states_settings and kind_of(mount) in (MountKind.VOLUME, MountKind.REMOTE_VOLUME):
            old = present.get(mount.source)
            if old is None or _differences(mount, old):
                yield mount, old


def ignored_settings(view: View, spec: ServiceSpec, survey: Survey) -> Iterator[str]:
    """Yield a sentence for each volume that exists with other settings.  It names no value: they may be passwords."""
    for mount, old in with_new_settings(view, spec):
        existing = [found.volumes[mount.source] for found in survey.values() if mount.source in found.volumes]
        if any("{{" in text for text in (*mount.volume_driver_opts.values(), *mount.volume_labels.values())):
            existing = []  # the nodes have them expanded
        if not existing and old is not None and (has_data(view, old) or kind_of(old) is not MountKind.VOLUME):
            existing = [old]
        if differences := sorted({word for made in existing for word in _differences(mount, made)}):
            yield (
                f"The volume {mount.source} exists already and keeps its {' and '.join(differences)}: other settings "
                "apply only to a volume with a new name, or after this one is removed."
            )


def _differences(wanted: Mount, made: Mount) -> list[str]:
    labels = {key: value for key, value in wanted.volume_labels.items() if key not in (STACK_LABEL, PREVIEW_LABEL)}
    differs = {
        "driver": _driver(wanted) != _driver(made),
        "options": dict(wanted.volume_driver_opts) != dict(made.volume_driver_opts),
        "labels": not labels.items() <= dict(made.volume_labels).items(),
    }
    return [word for word, is_different in differs.items() if is_different]


def _driver(mount: Mount) -> str:
    return mount.volume_driver.removesuffix(":latest") or "local"
