"""The settings of single sign-on: their defaults, and what can be wrong with them."""

import re
from collections.abc import Iterator
from urllib.parse import urlsplit

from swarm_api.objects_pb2 import OidcConfig

CALLBACK_PATH = "/auth/oidc/callback"
DISCOVERY_PATH = "/.well-known/openid-configuration"
MAX_SETTINGS_BYTES = 64 * 1024
_MAX_LABEL_LENGTH = 40
_WORD = re.compile(r"[!-~]{1,2000}")


def with_defaults(given: OidcConfig) -> OidcConfig:
    """Return a copy in which what was left out has its default."""
    config = OidcConfig(label="single sign-on", groups_claim="groups")
    config.MergeFrom(given)
    config.issuer = given.issuer.removesuffix(DISCOVERY_PATH)
    return config


def is_https_url(text: str) -> bool:
    """Whether the text is an HTTPS URL with a host, and without a login or a fragment."""
    try:
        url = urlsplit(text)
        has_host = bool(url.hostname) and url.port != 0 and url.username is None
    except ValueError:
        return False
    return has_host and url.scheme == "https" and "#" not in text and bool(_WORD.fullmatch(text))


def oidc_problems(config: OidcConfig) -> Iterator[str]:
    """Say what is wrong with the settings, in a sentence each."""
    if config.ByteSize() > MAX_SETTINGS_BYTES:
        yield f"The settings of single sign-on have more than {MAX_SETTINGS_BYTES // 1024} KiB; give only one CA."
        return
    if not is_https_url(config.issuer) or "?" in config.issuer:
        yield f"The issuer must be an HTTPS URL such as https://login.example.com, not {config.issuer[:100]!r}."
    if not config.client_id:
        yield "Single sign-on needs the client id under which the provider knows this cluster."
    if not (config.client_id + config.client_secret).isprintable():
        yield "The client id and the client secret must each be one line of text."
    if len(config.label) > _MAX_LABEL_LENGTH or not config.label.isprintable():
        yield f"The label must be one line of at most {_MAX_LABEL_LENGTH} characters."
    if not all(map(_WORD.fullmatch, config.scopes)):
        yield "Each scope must be one word, such as 'groups'."
    if not config.mappings:
        yield "No one could log in: give at least one of the provider's groups a role or a group."
    if not all(mapping.provider_group and (mapping.roles or mapping.groups) for mapping in config.mappings):
        yield "Each mapping needs a group of the provider, and a role or a group for its members."
