"""What a container takes from its image. The node's engine does the merging; here it is only shown."""

from swarm_api.routing.labels.options import is_router_label
from swarm_api.specs_pb2 import ContainerSpec

from swarm_manager.http.docker.translate.container_shapes import CONFIG
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.shapes import shaped_part

_TEXTS = ("User", "WorkingDir", "StopSignal")
_SETS = ("ExposedPorts", "Volumes")
_INHERITED = ("Entrypoint", "Cmd", "Env", "Healthcheck", *_TEXTS, *_SETS)
_RESERVED_LABELS = ("swarm.", "com.docker.swarm.", "com.docker.stack.")


def inherited_settings(image: Fields) -> Json:
    """Return the part of an image's `Config` that its containers get, without the labels."""
    return shaped_part(CONFIG, {name: value for name in _INHERITED if (value := image.raw(name))})


def inherited_labels(image: Fields) -> dict[str, str]:
    """Return the image's labels, except those that the cluster acts on.

    An updater would write these into the next container as its own, and so give the image routes or a socket.
    """
    return {
        key: value
        for key, value in image.mapping("Labels").items()
        if not (key.startswith(_RESERVED_LABELS) or is_router_label(key) or "\0" in key + value)
    }


def command_line(spec: ContainerSpec, image: Json) -> list[str]:
    """Return the program of the first process, and its arguments."""
    if spec.command:
        return [*spec.command, *spec.args]
    entrypoint = None if spec.clear_command else image.get("Entrypoint")
    return [*(entrypoint or ()), *(spec.args or image.get("Cmd") or ())]


def with_image(own: Json, image: Json) -> Json:
    """Return a `Config` in which the image fills in what the container leaves open."""
    merged = own | {name: own.get(name) or image.get(name) for name in _TEXTS}
    for name in _SETS:
        merged[name] = (image.get(name) or {}) | (own.get(name) or {}) or None
    variables = own["Env"] or []
    named = {entry.partition("=")[0] for entry in variables}
    inherited = [entry for entry in image.get("Env") or () if entry.partition("=")[0] not in named]
    merged["Env"] = variables + inherited or None
    if not any(own["Entrypoint"] or ()):
        merged["Cmd"] = own["Cmd"] or image.get("Cmd")
    if own["Entrypoint"] is None:
        merged["Entrypoint"] = image.get("Entrypoint")
    elif own["Entrypoint"] == [""]:
        merged["Entrypoint"] = None
    if image.get("Healthcheck"):
        merged["Healthcheck"] = image["Healthcheck"] | (own.get("Healthcheck") or {})
    return merged
