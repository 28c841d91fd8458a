"""The lists of kinds and fields that are kept by hand have all that the .proto files define."""

import re

from swarm_api.kinds import KINDS, NETWORK, NODE, SERVICE, TASK, permission_noun
from swarm_api.objects_pb2 import Object, ObjectKind
from swarm_api.spec import permissions
from swarm_api.spec.values import VALUE_FIELDS
from swarm_cli.render.redaction import _HIDDEN
from swarm_manager.core.access.docker_view import _CLOSED


def fields_below(message, path=()):
    """Yield each field at any depth, together with the fields that lead to it."""
    for field in message.fields:
        yield (*path, field)
        if field.message_type and field not in path and not field.message_type.GetOptions().map_entry:
            yield from fields_below(field.message_type, (*path, field))


def name_of(field):
    return f"{field.containing_type.name}.{field.name}"


def test_every_kind_has_a_descriptor_and_a_permission():
    assert set(KINDS) == set(ObjectKind.values()) - {0}
    assert {kind.noun for kind in KINDS.values()} == set(Object.DESCRIPTOR.fields_by_name)
    only_for_admins = {permission_noun(kind) for kind in KINDS.values()} - set(permissions.KINDS)
    assert only_for_admins == {"certificate"}


def test_a_field_that_is_named_like_a_credential_is_confidential_or_known_to_be_public():
    names_of_secrets = {
        "FollowSpec.secret",
        "SecretReference.secret_id",
        "SecretReference.secret_name",
        "BasicAuth.secret",
        "Route.certificate_secret",
        "WebConfig.certificate_secret",
    }
    public_keys = {"FollowSpec.host_keys", "NodeDescription.overlay_key", "BackupTargetSpec.host_key"}
    errors = {"NodeDescription.overlay_key_error", "Certificate.secret_problem"}
    shown = set()
    for kind in KINDS.values():
        for path in fields_below(kind.message.DESCRIPTOR):
            field = path[-1]
            dotted = "".join(f"{step.name}." for step in path)
            is_confidential = any(dotted.startswith(f"{hidden}.") for hidden in kind.confidential)
            is_text = field.type in (field.TYPE_STRING, field.TYPE_BYTES)
            if is_text and not is_confidential and re.search("key|secret|token|pass|credential", field.name):
                shown.add(name_of(field))
    assert shown == names_of_secrets | public_keys | errors


def test_the_read_only_socket_withholds_what_a_debug_bundle_hides():
    shown = set()
    for kind in (SERVICE, TASK, NETWORK, NODE):
        for path in fields_below(kind.message.DESCRIPTOR):
            is_closed = any(field.name in _CLOSED.get(field.containing_type.name, ()) for field in path)
            if path[-1] in _HIDDEN and path[-1] not in VALUE_FIELDS and not is_closed:
                shown.add(name_of(path[-1]))
    assert not shown
