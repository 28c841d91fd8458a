"""Mounts, as `--mount` and compose's short `volumes` write them."""

import re
from dataclasses import dataclass

from swarm_api.syntax.csv_fields import parse_fields, split_pair
from swarm_api.syntax.quantities import parse_bool, parse_mode, parse_size
from swarm_api.text.enums import from_label
from swarm_api.types_pb2 import Mount

PROPAGATIONS = ("rprivate", "private", "rshared", "shared", "rslave", "slave")
_ALIASES = {"src": "source", "dst": "target", "destination": "target", "ro": "readonly"}
_FIELDS = (
    "type",
    "source",
    "target",
    "readonly",
    "consistency",
    "bind-propagation",
    "bind-create-src",
    "bind-any-node",
    "per-replica",
    "volume-nocopy",
    "volume-driver",
    "volume-subpath",
    "tmpfs-size",
    "tmpfs-mode",
)
_REPEATED = ("volume-label", "volume-opt")


def parse_mount(text: str) -> Mount:
    """`type=volume,source=data,target=/data[,readonly,...]`."""
    plain, repeated = _take_repeated(text)
    fields = parse_fields(plain, "--mount", _FIELDS, _ALIASES)
    mount = Mount(type=parse_type(fields.get("type", "volume")), source=fields.get("source", ""))
    mount.target = fields.get("target", "")
    mount.read_only = parse_bool(fields.get("readonly", "false"))
    mount.bind_propagation = fields.get("bind-propagation", "")
    mount.bind_create_source = parse_bool(fields.get("bind-create-src", "false"))
    if "bind-any-node" in fields:
        mount.bind_any_node = parse_bool(fields["bind-any-node"])
    if "per-replica" in fields:
        mount.per_replica = parse_bool(fields["per-replica"])
    mount.volume_no_copy = parse_bool(fields.get("volume-nocopy", "false"))
    mount.volume_driver = fields.get("volume-driver", "")
    mount.volume_subpath = fields.get("volume-subpath", "")
    mount.tmpfs_size_bytes = parse_size(fields.get("tmpfs-size", "0"))
    mount.tmpfs_mode = parse_mode(fields.get("tmpfs-mode", "0"))
    mount.volume_labels.update(repeated["volume-label"])
    mount.volume_driver_opts.update(repeated["volume-opt"])
    check_mount(mount, text)
    return mount


def parse_type(text: str) -> Mount.Type.ValueType:
    """`bind`, `volume`, `tmpfs` or `image`."""
    if text.lower() not in ("bind", "volume", "tmpfs", "image"):
        raise ValueError(f"{text!r} is not a mount type: use volume, bind, tmpfs or image.")
    return from_label(Mount.Type, text)


def check_mount(mount: Mount, text: str) -> None:
    """ValueError when the fields contradict each other."""
    if not mount.target.startswith("/"):
        raise ValueError(f"The mount {text!r} needs an absolute target path in the container.")
    if mount.type == Mount.TYPE_BIND and not mount.source.startswith("/"):
        raise ValueError(f"The mount {text!r} needs an absolute source path on the nodes.")
    if mount.type == Mount.TYPE_TMPFS and mount.source:
        raise ValueError(f"The mount {text!r} is a tmpfs, which has no source.")
    if mount.HasField("bind_any_node") and mount.type != Mount.TYPE_BIND:
        raise ValueError(f"The mount {text!r} cannot take any node's files: that is only for a path on the nodes.")
    if mount.HasField("per_replica") and not mount.source:
        raise ValueError(f"The mount {text!r} needs no per-replica: without a source, each replica has its own.")
    if mount.bind_propagation and mount.bind_propagation not in PROPAGATIONS:
        raise ValueError(
            f"{mount.bind_propagation!r} is not a mount propagation: use one of {', '.join(PROPAGATIONS)}."
        )


def _take_repeated(text: str) -> tuple[str, dict[str, list[tuple[str, str]]]]:
    """Split off the fields that may be repeated, whose values contain an equals sign."""
    repeated: dict[str, list[tuple[str, str]]] = {name: [] for name in _REPEATED}
    rest = []
    for part in re.split(r",(?=(?:[^\"]*\"[^\"]*\")*[^\"]*$)", text):
        name, _, value = part.strip().strip('"').partition("=")
        if name in repeated:
            repeated[name].append(split_pair(value, name))
        else:
            rest.append(part)
    return ",".join(rest), repeated


@dataclass(frozen=True, slots=True)
class ShortVolume:
    """A parsed `[SOURCE:]TARGET[:OPTIONS]`; `source` is empty for an anonymous volume."""

    source: str
    target: str
    options: tuple[str, ...]

    @property
    def is_path(self) -> bool:
        """Whether the source is a path on the nodes rather than a volume's name."""
        return self.source.startswith(("/", ".", "~"))


def parse_short_volume(text: str) -> ShortVolume:
    """Compose's and `docker run -v`'s form; ValueError when a part is empty or there are too many."""
    parts = text.split(":")
    if any(not part for part in parts):
        raise ValueError(f"{text!r} is not a volume: a part between colons is empty.")
    if len(parts) == 1:
        return ShortVolume("", parts[0], ())
    if len(parts) > 3:
        raise ValueError(f"{text!r} is not a volume: write SOURCE:TARGET or SOURCE:TARGET:ro.")
    return ShortVolume(parts[0], parts[1], tuple(parts[2].split(",")) if len(parts) == 3 else ())
