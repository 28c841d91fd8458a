"""Which of the files that a container has written outside its mounts may be data. They end with the container."""

import posixpath
import re
from collections.abc import Sequence

from swarm_api.containers_pb2 import FileChanges
from swarm_api.spec.anonymous_volumes import is_disposable
from swarm_api.spec.host_paths import canonical, with_parents
from swarm_api.specs_pb2 import ContainerSpec

#: What programs and their entrypoints write again at each start, or can do without.
_PASSING = re.compile(
    r"""^/(etc|dev|bin|sbin|lib|usr/(local/)?(s?bin|lib|etc)|var/(lock|lib/(apt|dpkg)))/
    |/([^/]*cache[^/]*|logs?|te?mp|run|node_modules|\.npm)/
    |/\.[^/]*$
    |[./_-](pid|lock|log|sock|tmp|pyc|cache|conf|cnf|ini)(\.\d+)?$""",
    re.IGNORECASE | re.VERBOSE,
)


def possible_data(container: ContainerSpec, changes: Sequence[FileChanges.Change]) -> list[str]:
    """Return the changed paths that are neither mounted nor of a passing kind, new ones first."""
    folders = {posixpath.dirname(change.path) for change in changes}
    mounted = {canonical(mount.target) for mount in container.mounts}
    mounted.update(canonical(f"/{config.target.name or config.config_name}") for config in container.configs)
    mounted.update(canonical(secret.target.name) for secret in container.secrets)
    written = (change for change in changes if change.kind != FileChanges.KIND_DELETED and change.path not in folders)
    in_order = sorted(written, key=lambda change: (change.kind != FileChanges.KIND_ADDED, change.path))
    paths = (change.path for change in in_order if mounted.isdisjoint(with_parents(change.path)))
    return [path for path in paths if not is_disposable(path) and not _PASSING.search(path)]
