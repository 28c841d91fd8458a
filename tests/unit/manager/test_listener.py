"""Whom the API's TLS port trusts while the state changes."""

from pathlib import Path

import grpc
import pytest
from swarm_api.client.manager_channel import channel_options
from swarm_api.objects_pb2 import Cluster
from swarm_api.releases import RELEASE
from swarm_api.security.identity import ROLE_MANAGER, NodeCredentials, new_key_and_csr, utc_now
from swarm_manager.ca import pki, rotation
from swarm_manager.ca.credentials import CredentialsFile
from swarm_manager.ca.server_certificate import ServerCertificates
from swarm_manager.ca.trust import TrustSource
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.listener import Listener

from tests.ports import free_port


def issued(cluster: Cluster) -> NodeCredentials:
    ca, (key_pem, csr_pem) = rotation.authority(cluster.root_ca, for_people=True), new_key_and_csr()
    signed = pki.issue_from_csr(ca, csr_pem, node_id="m1", role=ROLE_MANAGER, cluster_id=cluster.id, now=utc_now())
    return NodeCredentials(rotation.trusted(cluster.root_ca), signed, key_pem)


async def test_a_ca_that_is_applied_while_the_port_opens_is_trusted(tmp_path: Path) -> None:
    """The port opens as soon as there is a state, while a new manager still applies the rest of the log."""
    before = Cluster(id="c1", version=str(RELEASE))
    rotation.install(before.root_ca, pki.create_ca(before.id, utc_now()))
    after = copy_of(before)
    rotation.begin(after, utc_now(), force=False)
    issued(before).save(tmp_path)
    states, address = iter([before]), f"127.0.0.1:{free_port()}"
    listener = Listener(
        address,
        lambda options: grpc.aio.server(options=options),
        CredentialsFile(tmp_path),
        ServerCertificates("m1", lambda: before),
        TrustSource(lambda: next(states, after), before.root_ca.certificate_pem),
    )
    client = issued(after)
    tls = grpc.ssl_channel_credentials(client.ca_pem, client.key_pem, client.certificate_pem)
    await listener.open()
    try:
        async with grpc.aio.secure_channel(address, tls, channel_options()) as channel:
            with pytest.raises(grpc.aio.AioRpcError) as ended:
                await channel.unary_unary("/no/Service")(b"")
        assert ended.value.code() is grpc.StatusCode.UNIMPLEMENTED, "the handshake must succeed"
    finally:
        await listener.close(0)
