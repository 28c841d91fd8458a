"""The images of a stack that is deployed: builds what has to be built, and pins the services (`pin_images.py`)."""

from pathlib import Path

from swarm_api.compose.convert import Conversion
from swarm_api.compose.convert_build import Build
from swarm_api.compose.paths import is_remote
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.images.image_names import local_name, make_pin, pinned_digest
from swarm_api.kinds import name_of
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec

from swarm_cli.actions.build_images import Builder, build_all
from swarm_cli.actions.pin_images import Pins
from swarm_cli.render.output import warn
from swarm_cli.session import Session


def provide_images(session: Session, conversion: Conversion, builder: Builder, *, build: bool | None) -> None:
    """Pin the services of the request.  `build`: whether images are built; None: those that are found nowhere."""
    request, pins = conversion.request, Pins(session)
    listed = session.client.services.of_stack(request.name)
    deployed = {name_of(one): one.spec.task.container for one in listed if not one.pending_delete}
    specs = {spec.annotations.name: spec for spec in request.services}
    for name, spec in specs.items():
        container, before = spec.task.container, deployed.get(name, ContainerSpec())
        digest = pins.noted(name, container.image) or pinned_digest(container.image, before.image_pin)
        container.image_pin = make_pin(container.image, digest)

    wanted = [
        one for one in conversion.builds if build or _must_build(pins, one, specs[one.service], may=build is None)
    ]
    if wanted and request.dry_run:
        warn("A dry run builds nothing, so it does not show the tasks that a new image would replace.")
    elif wanted:
        trial = DeployStackRequest()
        trial.CopyFrom(request)
        trial.dry_run = True
        session.client.stacks.deploy(trial)  # what the managers refuse should not cost minutes of building
        for one, digest in build_all(session, wanted, builder):
            specs[one.service].task.container.image_pin = make_pin(one.image, digest)

    shared = {one.image: specs.pop(one.service).task.container.image_pin for one in conversion.builds}
    for name, spec in specs.items():
        container = spec.task.container
        is_new = not container.image_pin and deployed.get(name, ContainerSpec()).image != container.image
        if container.image in shared:  # another service builds it
            container.image_pin = shared[container.image]
        elif container.pull_policy != ContainerSpec.PULL_POLICY_MISSING or (is_new and not request.dry_run):
            pins.pin(spec)
    for spec in () if request.dry_run else request.services:
        if spec.task.container.pull_policy == ContainerSpec.PULL_POLICY_ALWAYS:
            pins.renew_note(spec)


def _must_build(pins: Pins, wanted: Build, spec: ServiceSpec, *, may: bool) -> bool:
    """Whether a service's image is to be built; as in compose, it is pinned to its registry's if that has one."""
    container = spec.task.container
    if wanted.is_forced:
        return may
    if not pins.are_supported:
        return may and not wanted.is_named  # the refusal of the build says what to do
    can_build = bool(wanted.inline) or is_remote(wanted.context) or Path(wanted.dockerfile).exists()
    # Nodes do not list a new build to the user of a namespace, as none of its services has it yet.
    is_there = pins.is_on_nodes(local_name(container), verified=may and can_build and not container.image_pin)
    if wanted.is_named and container.pull_policy == ContainerSpec.PULL_POLICY_ALWAYS:
        is_there |= not pins.resolve(spec)
    elif wanted.is_named and container.pull_policy == ContainerSpec.PULL_POLICY_MISSING and not is_there:
        lost = container.image_pin  # what the registry has instead may be older
        is_there = not pins.resolve(spec) and lost in ("", container.image_pin)
        container.image_pin = lost or container.image_pin
    if is_there or not may:
        return False
    if wanted.is_named and not can_build:
        warn(f"No node has the image {wanted.image}, and it cannot be built without {wanted.dockerfile}.")
        return False
    return True
