"""An edit of a deployed stack's compose file, made without the project's folder.

Theory of operation
    The file names things that were on the computer which deployed it: secrets, env files, mounted files, builds.  The
    cluster has what became of them.  So a part of the file that is unchanged, and whose file was not sent, stays as it
    is deployed.  A part that has changed gets no such help, and the conversion says which file it lacks.
"""

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from swarm_api.compose import ComposeError
from swarm_api.compose.convert_build import Build
from swarm_api.compose.convert_mounts import FOLDER_KEY
from swarm_api.compose.file_source import MemoryFile, MemoryFiles
from swarm_api.compose.load import Project
from swarm_api.compose.names import names_of
from swarm_api.compose.reader import Position
from swarm_api.compose.route_entries import ROUTES_KEY, valid_routes
from swarm_api.compose.section import Section, Warnings, pairs
from swarm_api.compose.volumes import Volume, long_volumes
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.naming import name_in_stack
from swarm_api.objects_pb2 import StackVariables
from swarm_api.routing.validation import request_match
from swarm_api.spec.archives import archives_of, join
from swarm_api.spec.host_paths import is_below
from swarm_api.spec.project_folders import path_digest
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec
from swarm_api.types_pb2 import ConfigReference, Mount


class Edit:
    """Completes a project, in place, with what its stack has."""

    def __init__(
        self, project: Project, files: MemoryFiles, earlier: Project | None, deployed: DeployStackRequest
    ) -> None:
        """`earlier` is the deployed file.  `deployed` has the stack's present specs, its secrets without their data."""
        self._project, self._files, self._earlier, self._deployed = project, files, earlier, deployed
        self._warnings = Warnings(project.document)
        self._containers = {spec.annotations.name: spec.task.container for spec in deployed.services}
        self._configs = {spec.annotations.name: spec.data for spec in deployed.configs}
        self._short_names = {name_in_stack(deployed.name, short): short for short in project.services}
        self._kept_entries: dict[str, dict[str, str]] = {}  # of env files, by service and variable

    @property
    def warnings(self) -> list[str]:
        """Say what was kept, and which variables lose their values."""
        return list(self._warnings.sentences)

    def stand_in_for_files(self) -> None:
        """Take what was not sent from the stack.  Call it before the conversion."""
        if self._earlier is None:
            return
        for kind in ("secrets", "configs"):
            self._keep_data_objects(self._earlier, kind)
        names = {short: name_in_stack(self._deployed.name, short) for short in self._earlier.services}
        running = {short: self._containers[name] for short, name in names.items() if name in self._containers}
        for short, container in running.items():
            if short in self._project.services:
                self._keep_env_files(short, self._earlier.services[short], container)
        for short, container in running.items():
            for bind in _project_binds(self._earlier, short):
                self._keep_mounted(bind, container)
        for spec in self._deployed.services:
            if (short := self._short_names.get(spec.annotations.name, "")) in running:
                self._keep_error_pages(short, self._earlier.services[short], spec)

    def restore_environments(self, specs: Iterable[ServiceSpec]) -> None:
        """Give the converted services the variables of the env files that were not sent."""
        for spec in specs:
            if spec.annotations.name not in self._containers:
                continue
            short = self._short_names[spec.annotations.name]
            old, new = _entries(self._containers[spec.annotations.name]), _entries(spec.task.container)
            if short in self._kept_entries:
                new = self._kept_entries[short] | new
                in_order = (new[name] for name in old | new if name in new)  # another order would replace the tasks
                spec.task.container.env[:] = list(in_order)
            if lost := [name for name, entry in old.items() if _has_value(entry) and not _has_value(new.get(name, ""))]:
                self._warnings.add(("services", short), f"no longer has a value for {', '.join(lost)}.")

    def with_kept_variables(self, used: StackVariables) -> StackVariables:
        """Add the stack's other variables, if env files that were not sent may use them."""
        if not self._kept_entries:
            return used
        recorded = self._deployed.used_variables
        values = {**recorded.values, **used.values}
        return StackVariables(values=values, unset=sorted({*recorded.unset, *used.unset} - values.keys()))

    def keeps_image(self, build: Build) -> bool:
        """Say whether the service already runs the image of this build."""
        container = self._containers.get(build.service)
        if self._earlier is None or container is None or container.image != build.image:
            return False
        short = self._short_names[build.service]
        return bool(self._earlier.services.get(short, {}).get("build") == self._project.services[short]["build"])

    def _keep_data_objects(self, earlier: Project, kind: str) -> None:
        project = self._project
        names = getattr(names_of(project, self._deployed.name), kind)
        existing = {spec.annotations.name for spec in getattr(self._deployed, kind)}
        for short, definition in project.used(kind).items():
            is_unchanged = names[short] in existing and definition == earlier.definition(kind, short)
            if not is_unchanged:
                continue
            if self._lacks_content((kind, short), definition):
                why = "was not sent"
            elif self._may_be_outdated((kind, short), definition, names[short]):
                why = "was not edited"
            else:
                continue
            project.data[kind][short] = {"external": True, "name": names[short]}
            self._warnings.add((kind, short), f"{why}, and keeps its deployed content.")

    def _may_be_outdated(self, position: Position, definition: dict[str, Any], name: str) -> bool:
        """Say whether the stack may have newer data than this unchanged `content`, as after `config update`."""
        if "content" not in definition:
            return False
        if position[0] == "configs":
            return str(definition["content"]).encode() != self._configs[name]
        # The variables in a secret are not recorded, so one that was sent may have a new value.
        return not any(use.position[:2] == position for use in self._project.uses)

    def _lacks_content(self, position: Position, definition: dict[str, Any]) -> bool:
        if "environment" in definition:
            return self._project.lookup_at(position)(str(definition["environment"])) is None
        return "file" in definition and not self._files.exists(self._project.absolute(definition["file"]))

    def _keep_env_files(self, short: str, old: dict[str, Any], container: ContainerSpec) -> None:
        """Keep all of a service's env files or none: the specs do not tell which file a variable came from."""
        service = self._project.services[short]
        written = service.get("env_file")
        if not written or written != old.get("env_file"):
            return
        items = written if isinstance(written, list) else [written]
        paths = (item.get("path", "") if isinstance(item, dict) else item for item in items)
        if any(self._files.exists(self._project.absolute(path)) for path in paths):
            return
        del service["env_file"]
        inline = pairs(old.get("environment"))
        self._kept_entries[short] = {name: entry for name, entry in _entries(container).items() if name not in inline}
        self._warnings.add(("services", short, "env_file"), "was not sent; its variables keep their deployed values.")

    def _keep_error_pages(self, short: str, old: dict[str, Any], spec: ServiceSpec) -> None:
        deployed = {(*route.hosts[:1], request_match(route)): route.error_page.content for route in spec.routes}
        for route in valid_routes(old):
            path = self._project.absolute(route.error_page.file)
            content = deployed.get((route.hosts[0], request_match(route)))
            if route.error_page.file and content and not self._files.exists(path):
                self._files.add(path, MemoryFile(content))
                self._warnings.add(
                    ("services", short, ROUTES_KEY), "keeps its deployed error page, which was not sent."
                )

    def _keep_mounted(self, bind: Volume, container: ContainerSpec) -> None:
        source, target = self._project.absolute(bind.keys["source"]), bind.keys["target"]
        mount = next((mount for mount in container.mounts if mount.target == target), None)
        if parts := archives_of(container).get(target):
            self._keep_archive(source, parts)
        elif mount is None:
            self._keep_carried_files(
                source, target, self._project.folder / str(bind.keys.get(FOLDER_KEY, "")), container
            )
        elif mount.type == Mount.TYPE_BIND:
            self._keep_node_path(source, mount)
        elif not self._files.exists(source):
            self._files.add(f"{source}/", MemoryFile(b""))

    def _keep_carried_files(self, source: str, target: str, folder: Path, container: ContainerSpec) -> None:
        for file in container.configs:
            if not is_below(file.target.name, target) or file.config_name not in self._configs:
                continue
            path = Path(source, os.path.relpath(file.target.name, target))
            if not file.config_name.endswith(path_digest(os.path.relpath(path, folder))):
                continue
            owner = int(file.target.uid or 0), int(file.target.gid or 0)
            self._files.keep(path, MemoryFile(self._configs[file.config_name], file.target.mode, owner))

    def _keep_archive(self, source: str, parts: list[ConfigReference]) -> None:
        try:
            archive = join(self._configs.get(part.config_name, b"") for part in parts)
        except ValueError as error:
            raise ComposeError(f"The files of {source} cannot be kept: {error}; deploy from their folder.") from error
        for entry in archive.entries:
            if entry.link_target:  # the manager keeps what an edit lacks
                continue
            file = MemoryFile(entry.data, entry.mode, (entry.uid, entry.gid))
            self._files.keep(Path(source, entry.path.decode(errors="surrogateescape")), file, is_folder=entry.is_folder)

    def _keep_node_path(self, source: str, mount: Mount) -> None:
        """Write the node's path in the place of one that only the deploying computer could resolve."""
        for short, service in self._project.services.items():
            for bind in _project_binds(self._project, short):
                if self._project.absolute(bind.keys["source"]) == source:
                    is_made = mount.bind_create_source or mount.bind_create_on_only_node
                    options = {**(bind.keys.get("bind") or {}), "create_host_path": is_made}
                    bind.keys.pop(FOLDER_KEY, None)
                    service["volumes"][bind.position[-1]] = {**bind.keys, "source": mount.source, "bind": options}
                    self._warnings.add(bind.position, f"stays the path {mount.source} of the nodes.")


def _project_binds(project: Project, short: str) -> list[Volume]:
    """Return a service's mounts of paths that begin in the project's folder or in the user's home."""
    volumes = long_volumes(Section(project.services[short], ("services", short), Warnings(project.document)))
    binds = (
        volume for volume in volumes if volume.keys.get("type") == "bind" and volume.keys.keys() >= {"source", "target"}
    )
    return [bind for bind in binds if FOLDER_KEY in bind.keys or not str(bind.keys["source"]).startswith("/")]


def _entries(container: ContainerSpec) -> dict[str, str]:
    return {entry.partition("=")[0]: entry for entry in container.env}


def _has_value(entry: str) -> bool:
    return bool(entry.partition("=")[2])
