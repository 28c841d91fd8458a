"""References of a service to secrets, configs and networks, in the form of Docker's flags."""

from swarm_api.defaults import SECRETS_FOLDER
from swarm_api.syntax.csv_fields import parse_fields, split_pair
from swarm_api.syntax.quantities import parse_mode
from swarm_api.types_pb2 import ConfigReference, FileTarget, NetworkAttachmentConfig, SecretReference

_FILE_FIELDS = ("source", "target", "uid", "gid", "mode")


def parse_secret(text: str) -> SecretReference:
    """`NAME`, or `source=NAME,target=FILE,uid=0,gid=0,mode=0400`."""
    source, target = _reference(text, SECRETS_FOLDER)
    return SecretReference(secret_name=source, target=target)


def parse_config(text: str) -> ConfigReference:
    """`NAME`, or `source=NAME,target=/PATH,uid=0,gid=0,mode=0444`."""
    source, target = _reference(text, "/")
    return ConfigReference(config_name=source, target=target)


def _reference(text: str, folder: str) -> tuple[str, FileTarget]:
    long = text if "=" in text else f"source={text}"
    fields = parse_fields(long, "the flag", _FILE_FIELDS, {"src": "source"})
    source = fields.get("source", "")
    if not source:
        raise ValueError(f"{text!r} lacks source=NAME.")
    target = fields.get("target") or source
    path = target if target.startswith("/") else f"{folder}{target}"
    mode = parse_mode(fields.get("mode", "0444"))
    return source, FileTarget(name=path, uid=fields.get("uid", "0"), gid=fields.get("gid", "0"), mode=mode)


def parse_network(text: str) -> NetworkAttachmentConfig:
    """`NAME`, or `name=NAME,alias=A,alias=B`."""
    if "=" not in text:
        return NetworkAttachmentConfig(target=text)
    pairs = [split_pair(part, "network") for part in text.split(",")]
    names = [value for key, value in pairs if key == "name"]
    unknown = [key for key, _ in pairs if key not in ("name", "alias")]
    if len(names) != 1 or unknown:
        raise ValueError(f"{text!r} is not a network: write NAME, or name=NAME,alias=ALIAS.")
    return NetworkAttachmentConfig(target=names[0], aliases=[value for key, value in pairs if key == "alias"])
