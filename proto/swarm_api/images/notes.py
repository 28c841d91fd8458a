"""The config `SERVICE.image`, in which `build` and `pull` leave a digest for the next deploy of a service.

It is found from any machine, it outlasts `down` as an image does, and no worker can forge it, as it could a tag.
If a service has no such note, `down` leaves one with its pin, which lasts until the service is deployed again.
"""

from contextlib import suppress

from google.protobuf import json_format

from swarm_api.images.image_names import listed_name, make_pin, pinned_digest, pinned_name
from swarm_api.naming import shortened
from swarm_api.objects_pb2 import Config, SeenImages, Service
from swarm_api.specs_pb2 import ConfigSpec

NOTE_LABEL = "swarm.image.of"
INPUTS_LABEL = "swarm.image.inputs"
RENEWED_LABEL = "swarm.image.renewed"  # the note has followed its service's pin, and tells of no build or pull
_SEEN_LABEL = "swarm.image.seen"


def note_name(service: str) -> str:
    """The name of a service's note."""
    return shortened(f"{service}.image")


def note_spec(service: str, image: str, digest: str, inputs: str = "") -> ConfigSpec:
    """A note. `inputs` is the digest of everything that the image was built from."""
    spec = ConfigSpec(data=make_pin(image, digest).encode())
    spec.annotations.name, spec.annotations.labels[NOTE_LABEL] = note_name(service), service
    if inputs:
        spec.annotations.labels[INPUTS_LABEL] = inputs
    return spec


def down_note_spec(service: Service) -> ConfigSpec:
    """Return the note that `down` leaves of a pinned service."""
    container, seen = service.spec.task.container, service.seen_images
    spec = note_spec(
        service.spec.annotations.name, container.image, pinned_digest(container.image, container.image_pin)
    )
    offers = SeenImages(name=seen.name, ids=seen.ids, knows_ids=seen.knows_ids)
    spec.annotations.labels[_SEEN_LABEL] = json_format.MessageToJson(offers, indent=None)
    return spec


def is_down_note(config: Config | None) -> bool:
    """Say whether `down` has left this note, and not a build or a pull."""
    return config is not None and bool(noted_pin(config)) and _SEEN_LABEL in config.spec.annotations.labels


def service_in(config: Config | None) -> Service | None:
    """Return what a note of `down` has of its service; None for any other config."""
    if config is None or not is_down_note(config):
        return None
    service = Service()
    container = service.spec.task.container
    container.image_pin = noted_pin(config)
    container.image = container.image_pin.rpartition("@")[0]
    with suppress(json_format.ParseError):  # users can edit configs
        json_format.Parse(config.spec.annotations.labels[_SEEN_LABEL], service.seen_images, ignore_unknown_fields=True)
    return service


def noted_name(config: Config | None) -> str:
    """Return what nodes call the image in a note; empty if the config is no note."""
    image = noted_pin(config).rpartition("@")[0]
    digest = noted_digest(config, image)
    return digest and listed_name(pinned_name(image, digest))


def noted_pin(config: Config | None) -> str:
    """The `IMAGE@DIGEST` in a note; empty if the config is no note."""
    if config is None or NOTE_LABEL not in config.spec.annotations.labels:
        return ""
    return config.spec.data.decode(errors="replace")


def noted_digest(config: Config | None, image: str) -> str:
    """The digest in a note; empty if it is about another image."""
    return pinned_digest(image, noted_pin(config))
