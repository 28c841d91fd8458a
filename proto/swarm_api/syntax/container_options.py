"""Devices, GPUs, ulimits and security options of a container, in the form of Docker's flags."""

import csv
import json
from collections.abc import Callable
from pathlib import Path

from swarm_api.files.bounded_file import read_bounded
from swarm_api.files.user_text import decode
from swarm_api.spec.privileges import ENGINE_PROFILES, split_option
from swarm_api.specs_pb2 import Device, DeviceRequest, Ulimit
from swarm_api.syntax.csv_fields import parse_fields, split_pair
from swarm_api.syntax.quantities import parse_whole

_MAX_PROFILE_BYTES = 256 * 1024  # Docker's own has 20 KiB


def parse_device(text: str) -> Device:
    """`/dev/HOST[:/dev/CONTAINER[:rwm]]`."""
    host, *rest = text.split(":")
    if not host.startswith("/") or len(rest) > 2:
        raise ValueError(f"{text!r} is not a device: write /dev/HOST[:/dev/CONTAINER[:rwm]].")
    target, permissions = (rest + [""] * 2)[:2]
    if target and not target.startswith("/"):
        target, permissions = "", target
    if set(permissions) - set("rwm"):
        raise ValueError(f"{permissions!r} are not device permissions: use some of r, w and m.")
    return Device(host_path=host, container_path=target or host, permissions=permissions or "rwm")


def parse_security_option(text: str, folder: Path = Path(), read: Callable[[Path, int], bytes] = read_bounded) -> str:
    """The option as the engine takes it: `seccomp=FILE` with the file's JSON. A relative path begins in `folder`."""
    name, value = split_option(text)
    if name != "seccomp" or value in ("unconfined", *ENGINE_PROFILES) or value.startswith("{"):
        return text
    try:
        profile = json.loads(decode(read(folder / value, _MAX_PROFILE_BYTES)))
    except OSError as error:
        raise ValueError(f"The seccomp profile {folder / value} cannot be read: {error.strerror}.") from error
    except (ValueError, RecursionError) as error:
        raise ValueError(f"The seccomp profile {folder / value} is not JSON.") from error
    return f"seccomp={json.dumps(profile, separators=(',', ':'))}"


def parse_ulimit(text: str) -> Ulimit:
    """`nofile=1024` or `nofile=1024:2048`; -1: no limit."""
    name, value = split_pair(text, "ulimit")
    soft, _, hard = value.partition(":")
    try:
        return Ulimit(name=name, soft=int(soft), hard=int(hard or soft))
    except ValueError:
        raise ValueError(f"{text!r} is not a ulimit: write NAME=SOFT[:HARD], such as nofile=1024:2048.") from None


def parse_gpus(text: str) -> DeviceRequest:
    """`all`, a number, or `count=2,driver=nvidia`, `device=0`, `capabilities=compute`."""
    request = DeviceRequest(capabilities=["gpu"])
    if "=" not in text:
        request.count = _gpu_count(text)
        return request
    fields = parse_fields(text, "--gpus", ("count", "device", "driver", "capabilities"))
    request.driver = fields.get("driver", "")
    request.device_ids.extend(next(csv.reader([fields.get("device", "")]), []))
    request.capabilities.extend(next(csv.reader([fields.get("capabilities", "")]), []))
    if not request.device_ids:
        request.count = _gpu_count(fields.get("count", "all"))
    elif "count" in fields:
        raise ValueError("--gpus takes a count or devices, not both.")
    return request


def _gpu_count(text: str) -> int:
    return -1 if text == "all" else parse_whole(text, "number of GPUs")
