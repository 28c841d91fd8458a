"""`build`: how the image of a service is made with `docker build`."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from swarm_api.compose.load import Project
from swarm_api.compose.paths import absolute, build_context, is_remote
from swarm_api.compose.section import Section, host_entries, pairs, scalar_text, texts, texts_by_key

#: Keys whose value is that of a flag of `docker build`.
_FLAGS = {"target": "--target", "network": "--network", "shm_size": "--shm-size", "isolation": "--isolation"}
_LISTS = {"cache_from": "--cache-from", "cache_to": "--cache-to", "tags": "--tag"}
_SWITCHES = {"no_cache": "--no-cache", "pull": "--pull"}


@dataclass(frozen=True, slots=True)
class Build:
    """An image that has to be made before its service is deployed."""

    service: str  # its full name
    image: str
    arguments: tuple[str, ...]  # for `docker build`, without the image's name
    dockerfile: str  # its text, when the compose file has it; then it is the standard input
    is_named: bool  # the service names the image, so the nodes may have it, or get it from a registry


def build_of(project: Project, section: Section, service: str, image: str, *, is_named: bool) -> Build:
    """The build of the service with this section."""
    value = section.take("build")
    position = (*section.position, "build")
    build = Section({"context": value} if isinstance(value, str) else value, position, section.warnings)
    context = str(build.take("context", "."))
    folder = build_context(project.folder, context)
    inline = str(build.take("dockerfile_inline", ""))
    arguments = list(_options(project, build))
    if inline:
        arguments += ["--file", "-"]
    elif dockerfile := str(build.take("dockerfile", "")):
        arguments += ["--file", dockerfile if is_remote(context) else str(Path(folder, dockerfile))]
    build.finish()
    return Build(service, image, (*arguments, folder), inline, is_named)


def _options(project: Project, build: Section) -> Iterator[str]:
    for key, value in pairs(build.take("args")).items():
        found = project.lookup(key) if value is None else value
        if found is not None:
            yield from ("--build-arg", f"{key}={found}")
    for name, text in texts_by_key(build.take("labels")).items():
        yield from ("--label", f"{name}={text}")
    for name, context in texts_by_key(build.take("additional_contexts")).items():
        yield from ("--build-context", f"{name}={context if ':' in context else absolute(project.folder, context)}")
    for entry in host_entries(build.take("extra_hosts")):
        yield from ("--add-host", entry.replace("=", ":", 1))
    if len(platforms := texts(build.take("platforms"))) == 1:  # of several, `docker compose up` builds this machine's
        yield from ("--platform", *platforms)
    for agent in ssh_agents(build.take("ssh")):
        yield from ("--ssh", agent)
    for key, flag in _FLAGS.items():
        if (value := build.take(key)) is not None:
            yield from (flag, scalar_text(value))
    for key, flag in _LISTS.items():
        for text in texts(build.take(key)):
            yield from (flag, text)
    yield from (flag for key, flag in _SWITCHES.items() if build.take(key))
    for item, position in build.items("secrets"):
        wanted = Section({"source": item} if isinstance(item, str) else item, position, build.warnings)
        yield from ("--secret", _secret(project, wanted))
        wanted.finish(dict.fromkeys(("uid", "gid", "mode"), "the Dockerfile sets it, with 'RUN --mount'"))


def ssh_agents(value: Any) -> list[str]:
    """`ssh` of a build, a list or a mapping, as `default` and `ID=PATH`."""
    return [f"{name}={path}" if path else name for name, path in sorted(pairs(value).items())]


def _secret(project: Project, wanted: Section) -> str:
    """A secret of the project, as BuildKit takes it: `id=NAME,src=FILE` or `id=NAME,env=VARIABLE`."""
    name = str(wanted.take("source", ""))
    definition = project.section("secrets").get(name, {})
    identity = f"id={wanted.take('target') or name}"
    if "environment" in definition:
        return f"{identity},env={definition['environment']}"
    if "file" in definition:
        return f"{identity},src={project.folder / str(definition['file'])}"
    raise wanted.error(f"the secret {name!r} has neither a file nor a variable")
