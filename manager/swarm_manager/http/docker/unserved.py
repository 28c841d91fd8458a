"""The endpoints of Docker's API that a cluster does not serve, and what to use instead."""

_ON_NODE = "use the engine of the node"
_PLUGINS = "manage plugins with the engine of each node"

#: Advice by method and path.
UNSERVED = {
    "POST /swarm/init": "use 'swarm-cli init'",
    "POST /swarm/join": "use 'swarm-cli join'",
    "POST /swarm/leave": "use 'swarm-cli leave'",
    "POST /swarm/unlock": "use 'swarm-cli unlock'",
    "GET /containers/{id}/attach/ws": "attach without a WebSocket",
    "GET /containers/{id}/checkpoints": _ON_NODE,
    "POST /containers/{id}/checkpoints": _ON_NODE,
    "DELETE /containers/{id}/checkpoints/{checkpoint}": _ON_NODE,
    "POST /commit": "build the image from a Dockerfile",
    "GET /images/search": "search on the registry's site",
    "POST /images/{name:.+}/push": "use 'swarm-cli push', or the engine of a node",
    "GET /distribution/{name:.+}/json": "the managers pin the image of a service by themselves",
    "POST /build/cancel": "close the build's connection",
    "PUT /volumes/{name}": "use 'swarm-cli volume'",
    "GET /plugins": _PLUGINS,
    "GET /plugins/{name:.+}": _PLUGINS,
    "POST /plugins/{name:.+}": _PLUGINS,
    "DELETE /plugins/{name:.+}": _PLUGINS,
}
