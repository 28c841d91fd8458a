"""The platforms that images are made for, and the machines that run them."""

import json
import re
from collections.abc import Iterable, Sequence

from swarm_api.spec.constraints import same_architecture
from swarm_api.types_pb2 import Platform

_MAX_PLATFORMS = 64
_WORD = re.compile(r"[a-z0-9_]{1,20}")
#: Which other images a machine runs: those for its 32-bit mode, or with another name than its kernel uses.
_ALSO_RUNS = {
    "amd64": "386",
    "arm64": "arm",
    "armv6l": "arm",
    "armv8l": "arm",
    "loongarch64": "loong64",
    "mips64": "mips64le",
}


def known_platforms(claimed: Iterable[Platform]) -> list[Platform]:
    """The distinct platforms among these. Attestations, which an index lists as unknown/unknown, are left out."""
    pairs = sorted({(platform.os, platform.architecture) for platform in claimed})
    known = [pair for pair in pairs if all(map(_WORD.fullmatch, pair)) and "unknown" not in pair]
    if len(known) > _MAX_PLATFORMS:
        return []
    return [Platform(os=system, architecture=architecture) for system, architecture in known]


def platforms_in(config: bytes) -> list[Platform]:
    """The platform that an image's config names; empty if it names none."""
    try:
        fields = json.loads(config)
        return known_platforms([Platform(os=fields["os"], architecture=fields["architecture"])])
    except (ValueError, LookupError, TypeError, RecursionError):
        return []


def can_run(machine: Platform, platforms: Sequence[Platform]) -> bool:
    """Whether a machine runs an image for these platforms without emulation. It may try if either side is unknown."""
    if not platforms or not machine.architecture:
        return True
    names = (machine.architecture, _ALSO_RUNS.get(machine.architecture, machine.architecture))
    return any(
        machine.os in ("", platform.os) and same_architecture(name, platform.architecture)
        for platform in platforms
        for name in names
    )


def platform_names(platforms: Iterable[Platform]) -> str:
    """Format platforms as in "linux/amd64 or linux/arm64"."""
    return " or ".join(sorted({f"{platform.os}/{platform.architecture}" for platform in platforms}))
