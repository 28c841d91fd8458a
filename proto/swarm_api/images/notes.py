"""The config `SERVICE.image`, in which `build` and `pull` leave a digest for the next deploy of a service.

It is found from any machine, it outlasts `down` as an image does, and no worker can forge it, as it could a tag.
"""

from swarm_api.images.image_names import make_pin, pinned_digest
from swarm_api.naming import shortened
from swarm_api.objects_pb2 import Config
from swarm_api.specs_pb2 import ConfigSpec

NOTE_LABEL = "swarm.image.of"
INPUTS_LABEL = "swarm.image.inputs"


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


def noted_pin(config: Config | None) -> str:
    """The `IMAGE@DIGEST` in a note; empty if the config is no note."""
    if config is None or NOTE_LABEL not in config.spec.annotations.labels:
        return ""
    return config.spec.data.decode(errors="replace")


def noted_digest(config: Config | None, image: str) -> str:
    """The digest in a note; empty if it is about another image."""
    return pinned_digest(image, noted_pin(config))
