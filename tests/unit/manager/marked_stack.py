"""A stack with a marked password in every place for values, and requests for all that could show one."""

import base64
import re
from collections.abc import AsyncIterator, Iterator
from typing import Any

from google.protobuf.message import Message
from swarm_api.containers_pb2 import EngineStats, ListProcessesResponse
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.images.image_names import digest_of, pinned_name
from swarm_api.images_pb2 import ImageOnNode, InspectImageResponse
from swarm_api.spec.archives import new_part
from swarm_manager.rpc.permissions import Rule

IMAGE = "shop-web:latest"
HASH = "$2y$05$" + "hush.users".ljust(53, ".")
CONTAINER = {
    "container": {"image": "busybox:1", "args": ["serve", "hush.cmd"], "env": ["KEY=hush.container"]},
    "standalone": {"client_data": '{"Image": {"Env": ["A=hush.notes"]}}'},
}
NETWORK = {
    "annotations": {"name": "shop_written"},
    "written": {"options": {"key": "hush.written"}, "ipam_options": {"key": "hush.ipam"}},
}


def marked_stack(release: str) -> DeployStackRequest:
    """Return the deploy of a release. `release` is in its variables and in its source."""
    share = {"type": "cifs", "o": "password=hush.volume", "device": "//nas/share"}
    container = {
        "image": IMAGE,
        "labels": {"team": "label-of-shop"},
        "command": ["run", "hush.command"],
        "args": ["--password", "hush.args"],
        "env": [f"DB=hush.{release}", "EMPTY=", "UNSET"],
        "healthcheck": {"test": ["CMD-SHELL", "check hush.check"]},
        "post_start": [{"command": ["hook", "hush.hook"], "env": ["KEY=hush.hookenv"]}],
        "storage_opt": {"key": "hush.storage"},
        "annotations": {"key": "hush.annotation"},
        "device_requests": [{"count": 1, "capabilities": ["compute"], "options": {"key": "hush.device"}}],
        "mounts": [{"type": "TYPE_VOLUME", "source": "shop_share", "target": "/share", "volume_driver_opts": share}],
        "configs": [{"config_name": "shop_settings", "target": {"name": "/settings"}}],
    }
    route = {
        "hosts": ["shop.test"],
        "port": 80,
        "request_headers": {"X-Key": "hush.header"},
        "basic_auth": {"users": [f"ann:{HASH}"]},
        "forward_auth": {"address": "http://shop_web/auth", "set_headers": {"X-Key": "hush.auth"}},
    }
    task = {"container": container, "log_driver": {"name": "splunk", "options": {"splunk-token": "hush.log"}}}
    web = {"annotations": {"name": "shop_web"}, "replicated": {"replicas": 1}, "task": task, "routes": [route]}
    return DeployStackRequest(
        name="shop",
        source=f"# hush.source\n# hush.{release}\n",
        services=[web],
        configs=[{"annotations": {"name": "shop_settings"}, "data": b"hush.config"}],
        used_variables={"values": {"DB": "hush.dotenv"}},
    )


def marked_files() -> Any:
    """Return the spec of a config with mounted files."""
    return new_part("shop", "files-1", b"hush.files")


def marks_in(text: bytes) -> set[str]:
    """Return the names of the marks in a text, also of those in base64."""
    encoded = re.findall(rb"aHVzaC[A-Za-z0-9+/]+", text)
    decoded = b" ".join(base64.b64decode(word + b"==") for word in encoded if len(word) % 4 != 1)
    return {name.decode() for name in re.findall(rb"hush\.([a-z]+)", text + b" " + decoded)}


_NAMES = (IMAGE, digest_of(b"image"), pinned_name(IMAGE, digest_of(b"image")))


class TellingNodes:
    """`NodeCalls` to nodes whose processes and images have marks. To other calls they have nothing to say."""

    async def call(self, node_id: str, method: str, requests: AsyncIterator[bytes], over: Any = None) -> Any:
        answer: Message = ImageOnNode()
        if method == "ListProcesses":
            answer = ListProcessesResponse(titles=["PID", "CMD"], processes=[{"values": ["1", "run hush.process"]}])
        elif method == "ReadEngineStats":
            answer = EngineStats(json=b"{}")
        elif method == "LookUpImage" and ImageOnNode.FromString(await anext(requests)).name in _NAMES:
            answer = ImageOnNode(id=digest_of(b"image"), origin={"names": [IMAGE], "built_for": "shop_web"})
        elif method == "InspectImage":
            is_history = b"\x10\x01" in await anext(requests)
            said = (
                b'[{"CreatedBy": "|1 KEY=hush.build RUN"}]' if is_history else b'{"Config": {"Env": ["A=hush.image"]}}'
            )
            answer = InspectImageResponse(id=digest_of(b"image"), engine_json=said)
        yield answer.SerializeToString()


#: The fields by which requests name an object.
_NAMING = ("id", "name", "task_id", "container", "service", "stack", "volume", "names", "services", "volumes")
#: Fields that widen an answer, or end a wait.
_WIDENING = {"all": True, "dry_run": True, "show_values": True, "resume_from": 1, "revision": 2}


def requests_for(rule: Rule, names: list[str]) -> Iterator[Message]:
    """Yield requests of an RPC: one without a name, and one for each name if it takes any."""
    fields = rule.request_type.DESCRIPTOR.fields_by_name
    settings: dict[str, Any] = {name: value for name, value in _WIDENING.items() if name in fields}
    if "tail" in fields and fields["tail"].message_type is None:
        settings["tail"] = 100
    if "max_wait" in fields:
        settings["max_wait"] = {}
    yield rule.request_type(**settings)
    naming = [fields[name] for name in _NAMING if name in fields and fields[name].type == fields[name].TYPE_STRING]
    for field in naming[:1]:
        for name in names:
            yield rule.request_type(**settings, **{field.name: [name] if field.is_repeated else name})
