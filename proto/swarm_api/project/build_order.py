"""Which builds of a project stand on which, and so in which order they run."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

from swarm_api.client.errors import BuildInputError
from swarm_api.compose import ComposeError
from swarm_api.compose.convert_build import Build, build_of
from swarm_api.compose.load import Project
from swarm_api.compose.names import built_image
from swarm_api.compose.paths import is_remote
from swarm_api.compose.section import Section, Warnings
from swarm_api.compose.validate import dependencies
from swarm_api.files.user_text import characters
from swarm_api.images.image_names import listed_name
from swarm_api.naming import name_in_stack
from swarm_api.project.dockerfile import Dockerfile

CONTEXT_FLAG = "--build-context="


@dataclass(frozen=True, slots=True)
class Step:
    """A build, and the builds of other services that it reads."""

    build: Build  # without the contexts that are services
    bases: Mapping[str, Build]  # by what the Dockerfile calls them
    contexts: Sequence[str]  # those of these names that `additional_contexts` defines


def build_steps(project: Project, stack: str, builds: Sequence[Build]) -> list[Step]:
    """The builds, each after its bases and, unless that makes a circle, after the services that it depends on.

    As in compose, a service in `additional_contexts` is built too.  Raises BuildInputError.
    """
    known = _all_builds(project, stack) | {build.service: build for build in builds}
    makers = {
        listed_name(name): build for build in (*known.values(), *builds) for name in (build.image, *build.options.tags)
    }
    steps: dict[str, Step] = {}
    left = list(reversed(builds))
    while left:
        if (build := left.pop()).service not in steps:
            step = steps[build.service] = _step(build, stack, known, makers)
            left += (step.bases[name] for name in step.contexts)
    needs = {name: [base.service for base in step.bases.values()] for name, step in steps.items()}
    waits = dict(needs)
    for short, service in project.services.items():
        name = name_in_stack(stack, short)
        waits[name] = [*needs.get(name, ()), *(name_in_stack(stack, other) for other in dependencies(service))]
    for graph in (waits, needs):
        try:
            return [steps[name] for name in TopologicalSorter(graph).static_order() if name in steps]
        except CycleError as error:
            circle = ", ".join(sorted(set(error.args[1])))
    raise BuildInputError(f"The images of {circle} are built from each other; give one of them another base.")


def _all_builds(project: Project, stack: str) -> dict[str, Build]:
    """The valid builds by service, also of those that were not selected or whose profile is off."""
    whole, warnings = replace(project, data={**project.data, "services": project.defined}), Warnings(project.document)
    builds = {}
    for short, service in project.defined.items():
        if service.get("build"):
            name, image = name_in_stack(stack, short), str(service.get("image") or built_image(stack, short))
            section = Section(service, ("services", short), warnings)
            with suppress(ComposeError):
                builds[name] = build_of(whole, section, name, image, is_named=bool(service.get("image")))
    return builds


def _step(build: Build, stack: str, known: Mapping[str, Build], makers: Mapping[str, Build]) -> Step:
    contexts, flags, images = {}, [], _images_read(build)
    for flag in build.local_flags:
        name, _, source = flag.removeprefix(CONTEXT_FLAG).partition("=")
        maker = None
        if flag.startswith(CONTEXT_FLAG):
            images.discard(name)
            if source.startswith("docker-image://"):
                maker = makers.get(listed_name(source.removeprefix("docker-image://")))
            elif source.startswith("service:"):
                maker = known.get(name_in_stack(stack, source.removeprefix("service:")))
                if maker is None:
                    raise BuildInputError(
                        f"The build of {build.image} reads {source}; name a service that has a 'build'."
                    )
        if maker is None:
            flags.append(flag)
        else:
            contexts[name] = maker
    found = {image: makers[listed_name(image)] for image in sorted(images) if listed_name(image) in makers}
    bases = {image: maker for image, maker in found.items() if listed_name(maker.image) != listed_name(build.image)}
    return Step(replace(build, local_flags=tuple(flags)), bases | contexts, tuple(contexts))


def _images_read(build: Build) -> set[str]:
    text = build.inline
    if not text and not is_remote(build.context):
        with suppress(OSError):  # the build reports it
            text = characters(Path(build.dockerfile).read_bytes(), "replace")
    return Dockerfile(text, build.options.args).images_of(build.options.target)
