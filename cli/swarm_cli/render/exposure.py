"""What happens after a node was compromised, and what people must change themselves."""

from collections.abc import Iterator

from swarm_api.control_pb2 import RemoveCompromisedNodeResponse
from swarm_api.text._quoting import shell_word

from swarm_cli.render.text import Column, Table


def exposure_table(removed: RemoveCompromisedNodeResponse) -> Table:
    """A line for each thing that the node knew."""
    table = Table([Column("EXPOSED"), Column("WHAT TO DO", may_wrap=True)])
    for what, remedy in (*_replaced(removed), *_left(removed)):
        table.add(what, remedy)
    return table


def _replaced(removed: RemoveCompromisedNodeResponse) -> Iterator[tuple[str, str]]:
    """What the managers replace."""
    yield f"node {removed.name}", "Removed; its certificates are refused."
    yield "CA", "Being replaced: 'swarm-cli ca status' shows how far that is."
    yield "join tokens", "Being replaced: 'swarm-cli join-token worker' prints the new one."
    if removed.unlock_key_changes:
        yield "unlock key", "Being replaced: store what 'swarm-cli unlock-key' prints."
    if removed.route_keys_change:
        yield "keys of routes", "Being replaced, but not revoked: the old certificates are valid until they expire."
    if removed.route_ca_changes:
        yield "CA of routes", "Being replaced: remove its root from clients, and add what 'swarm-cli route ca' prints."
    for user in removed.users:
        yield f"access of {user}", "Revoked: 'swarm-cli context create' and 'token create' give a new one."
    if not removed.users:
        yield "contexts, user tokens", "Refused with the old CA, unless they are used meanwhile: make new ones."


def _left(removed: RemoveCompromisedNodeResponse) -> Iterator[tuple[str, str]]:
    """What only people can change."""
    for secret in removed.secrets:
        users = f" (used by {', '.join(secret.services)})" if secret.services else ""
        yield f"secret {secret.name}", f"Change it where it is from{users}, then run 'swarm-cli secret update'."
    for registry in removed.registries:
        yield f"registry {registry}", "Change the password, if the machine had one for it."
    if server := removed.log_drain_server:
        yield "log drain", f"Check that {server} is yours, change its login, and set the drain again."
    if removed.oidc_issuer:
        yield "single sign-on", f"Turned off: get a new secret from {removed.oidc_issuer}, and run 'swarm-cli sso set'."
    if removed.acme_directory:
        command = f"swarm-cli route acme --ca {shell_word(removed.acme_directory)} --accept-terms"
        yield "ACME account", f"Turned off; its certificates are replaced after '{command}'."
    if removed.was_manager:
        yield "web page", "Check its URLs, proxies and certificate in 'swarm-cli cluster inspect' before you log in."
    yield "other files", "Change what else was on the machine: contexts, SSH keys, passwords in volumes."
