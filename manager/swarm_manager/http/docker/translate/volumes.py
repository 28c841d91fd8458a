"""Volumes in Docker's form."""

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.specs_pb2 import VolumeSpec

from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.times import format_time

FILTERS = ("name", "label", "driver", "dangling")
ANONYMOUS_LABEL = "com.docker.volume.anonymous"
_LOCAL = "local"


def volume_spec(body: Fields, default_name: str) -> VolumeSpec:
    """Return the spec of a new volume."""
    driver = body.text("Driver")
    spec = VolumeSpec(driver="" if driver == _LOCAL else driver, driver_opts=body.mapping("DriverOpts"))
    spec.annotations.name = body.text("Name") or default_name
    spec.annotations.labels.update(body.mapping("Labels"))
    if not body.text("Name"):
        spec.annotations.labels[ANONYMOUS_LABEL] = ""
    body.refuse_unread("ClusterVolumeSpec")
    return spec


def volume_json(volume: Volume) -> Json:
    """Return a volume, with the nodes that have data of it."""
    return {
        "Name": name_of(volume),
        "Driver": volume.spec.driver or _LOCAL,
        "Mountpoint": "",
        "CreatedAt": format_time(volume.meta.created_at),
        "Labels": dict(volume.spec.annotations.labels) or None,
        "Options": dict(volume.spec.driver_opts) or None,
        "Scope": _LOCAL,
        "Status": {"Nodes": [copy.node_name or copy.node_id for copy in volume.data]},
    }


def passes(volume: Volume, filters: Filters, *, is_unused: bool) -> bool:
    """Return whether a volume matches the filters."""
    return (
        filters.searches("name", name_of(volume))
        and filters.labels(volume.spec.annotations.labels)
        and filters.equals("driver", volume.spec.driver or _LOCAL)
        and filters.flag("dangling") in (None, is_unused)
    )
