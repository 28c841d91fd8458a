"""`build`: how the image of a service is made."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from swarm_api.builds_pb2 import BuildOptions
from swarm_api.compose.load import Project
from swarm_api.compose.paths import additional_context, build_context, is_remote
from swarm_api.compose.section import Section, host_entries, pairs, scalar_text, texts, texts_by_key
from swarm_api.compose.variables import filled
from swarm_api.syntax.quantities import parse_size


@dataclass(frozen=True, slots=True)
class Build:
    """An image that has to be made before its service is deployed."""

    service: str  # its full name
    image: str
    is_named: bool  # the service names the image, so a registry may have it
    is_forced: bool  # `pull_policy: build`
    context: str  # a folder, or a remote address
    dockerfile: str  # its path: absolute, or in a remote context
    inline: str  # the Dockerfile's text, when the compose file has it
    options: BuildOptions
    ssh: Mapping[str, str]  # by id, the path of a key or of an agent's socket; empty: the user's agent
    local_flags: tuple[str, ...]  # of `docker build`, for what an engine's API does not offer
    secrets: Mapping[str, Path | str | None] = field(repr=False)  # by id, a file or a variable's value; None: unset


def build_of(project: Project, section: Section, service: str, image: str, *, is_named: bool) -> Build:
    """The build of the service with this section."""
    value = section.take("build")
    position = (*section.position, "build")
    build = Section({"context": value} if isinstance(value, str) else value, position, section.warnings)
    written = project.services[str(section.position[-1])]
    context = build_context(project.folder, str(build.take("context", ".")), project.files)
    inline = str(build.take("dockerfile_inline", ""))
    dockerfile = "Dockerfile" if inline else str(build.take("dockerfile") or "Dockerfile")
    made = Build(
        service,
        image,
        is_named,
        written.get("pull_policy") == "build",
        context,
        dockerfile if is_remote(context) else str(Path(context, dockerfile)),
        inline,
        _options(project, build, str(written.get("platform") or "")),
        {name: project.absolute(path) if path else "" for name, path in pairs(build.take("ssh")).items()},
        tuple(_local_flags(project, build)),
        dict(_secrets(project, build)),
    )
    build.finish()
    return made


def _options(project: Project, build: Section, platform: str) -> BuildOptions:
    args = filled(pairs(build.take("args")), project.lookup)
    platforms = texts(build.take("platforms"))
    try:
        shm_size_bytes = parse_size(build.take("shm_size", 0))
    except ValueError as error:
        raise build.error(f"shm_size: {error}") from error
    return BuildOptions(
        args={key: value for key, value in args.items() if value is not None},
        labels=texts_by_key(build.take("labels")),
        target=scalar_text(build.take("target", "")),
        network=scalar_text(build.take("network", "")),
        platform=platforms[0] if len(platforms) == 1 else platform,  # of several, the builder's, as in compose
        extra_hosts=[entry.replace("=", ":", 1) for entry in host_entries(build.take("extra_hosts"))],
        cache_from=texts(build.take("cache_from")),
        tags=texts(build.take("tags")),
        shm_size_bytes=shm_size_bytes,
        no_cache=bool(build.take("no_cache")),
        pull=bool(build.take("pull")),
    )


def _local_flags(project: Project, build: Section) -> Iterator[str]:
    for name, context in texts_by_key(build.take("additional_contexts")).items():
        yield f"--build-context={name}={additional_context(project.folder, context, project.files)}"
    yield from (f"--cache-to={text}" for text in texts(build.take("cache_to")))
    yield from (f"--no-cache-filter={stage}" for stage in texts(build.take("no_cache_filter")))
    if (isolation := build.take("isolation")) is not None:
        yield f"--isolation={isolation}"


def ssh_agents(value: Any) -> list[str]:
    """`ssh` of a build, a list or a mapping, as `default` and `ID=PATH`."""
    return [f"{name}={path}" if path else name for name, path in sorted(pairs(value).items())]


def _secrets(project: Project, build: Section) -> Iterator[tuple[str, Path | str | None]]:
    for item, position in build.items("secrets"):
        wanted = Section({"source": item} if isinstance(item, str) else item, position, build.warnings)
        name = str(wanted.take("source", ""))
        definition = project.section("secrets").get(name, {})
        identity = str(wanted.take("target") or name)
        if "environment" in definition:
            yield identity, project.lookup_at(("secrets", name))(definition["environment"])
        elif "file" in definition:
            yield identity, Path(project.absolute(definition["file"]))
        else:
            raise wanted.error(f"the secret {name!r} has neither a file nor a variable")
        wanted.finish(dict.fromkeys(("uid", "gid", "mode"), "the Dockerfile sets it, with 'RUN --mount'"))
