"""What a change keeps of the stored ACME settings."""

from collections.abc import Iterable

from google.protobuf.field_mask_pb2 import FieldMask

from swarm_api.route_certificates_pb2 import AcmeConfig

_OF_ONE_CA = {"ca_pem", "private_names"}


def with_kept(given: AcmeConfig, stored: AcmeConfig, keep: Iterable[str]) -> AcmeConfig:
    """Return the given settings with the stored values of some fields. Another CA inherits no trust."""
    kept = set(keep)
    if "directory" not in kept and given.directory != stored.directory:
        kept -= _OF_ONE_CA
    config = AcmeConfig()
    config.CopyFrom(given)
    FieldMask(paths=kept).MergeMessage(stored, config, replace_repeated_field=True)
    return config
