"""The labels of Traefik 1, as those of later versions."""

from dataclasses import replace

from swarm_api.routing.labels.options import Options

_ROUTER = "http.routers.frontend."
_RENAMED = {
    "port": "http.services.backend.loadbalancer.server.port",
    "protocol": "http.services.backend.loadbalancer.server.scheme",
    "frontend.passhostheader": "http.services.backend.loadbalancer.passhostheader",
}


def in_later_form(labels: Options) -> Options:
    """Return the labels as those of one router, which any unknown option of a frontend closes."""
    later = Options()
    for key, label in labels.items():
        name = _ROUTER + key.removeprefix("frontend.") if "frontend." in key else key
        later[_RENAMED.get(key, name)] = label
    rule = " && ".join(_matcher(part) for part in labels.take("frontend.rule").split(";") if part.strip())
    later[_ROUTER + "rule"] = replace(labels["frontend.rule"], value=rule)
    return later


def _matcher(text: str) -> str:
    name, _, arguments = text.partition(":")
    quoted = ",".join(f"`{argument.strip()}`" for argument in arguments.split(","))
    return f"{name}({quoted})"
