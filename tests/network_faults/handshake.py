"""What remains in WireGuard of a clock that was ahead and has been set back.

Against replays, a peer remembers the latest time of day in a node's handshakes, and ignores those with an earlier one.
Hosts of the testbed share the machine's clock, and neither the kernel nor wireguard-go can be shown another.  So the
one handshake of the clock that was ahead is made here, with the node's key (wireguard.com/protocol).
"""

from __future__ import annotations

import hmac
import socket
import struct
import time
from base64 import b64decode
from hashlib import blake2s

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from swarm_api.defaults import WIREGUARD_PORT
from swarm_api.naming import WIREGUARD_DEVICE

from testbed.host import Host
from tests.network_faults.probes import socket_in
from tests.network_faults.stage import init_of

_TAI64_EPOCH = 2**62 + 10
_INITIATION, _RESPONSE = 1, 2


def greet(host: Host, peer: Host, ahead_s: float) -> bool:
    """Send the host's handshake with a time so far ahead; whether the peer answered it within a second."""
    packet = _initiation(_key(host), _key(peer).public_key(), time.time() + ahead_s)
    with socket_in(init_of(host), socket.SOCK_DGRAM) as udp:
        udp.settimeout(1)
        udp.sendto(packet, (peer.address, WIREGUARD_PORT))
        try:
            return udp.recv(2048)[0] == _RESPONSE
        except TimeoutError:
            return False


def _key(host: Host) -> X25519PrivateKey:
    shown = host.run(["wg", "show", WIREGUARD_DEVICE, "private-key"]).stdout
    return X25519PrivateKey.from_private_bytes(b64decode(shown))


def _initiation(own: X25519PrivateKey, peer: X25519PublicKey, at_s: float) -> bytes:
    ephemeral = X25519PrivateKey.generate()
    announced = ephemeral.public_key().public_bytes_raw()
    chain = transcript = blake2s(b"Noise_IKpsk2_25519_ChaChaPoly_BLAKE2s").digest()
    for part in (b"WireGuard v1 zx2c4 Jason@zx2c4.com", peer.public_bytes_raw(), announced):
        transcript = blake2s(transcript + part).digest()
    chain, _ = _derive(chain, announced)
    packet = struct.pack("<II", _INITIATION, 1) + announced
    timestamp = struct.pack("!QI", _TAI64_EPOCH + int(at_s), 0)
    for secret, plain in ((ephemeral, own.public_key().public_bytes_raw()), (own, timestamp)):
        chain, key = _derive(chain, secret.exchange(peer))
        encrypted = ChaCha20Poly1305(key).encrypt(bytes(12), plain, transcript)
        transcript = blake2s(transcript + encrypted).digest()
        packet += encrypted
    mac_key = blake2s(b"mac1----" + peer.public_bytes_raw()).digest()
    return packet + blake2s(packet, digest_size=16, key=mac_key).digest() + bytes(16)


def _derive(chain: bytes, material: bytes) -> tuple[bytes, bytes]:
    secret = hmac.digest(chain, material, "blake2s")
    first = hmac.digest(secret, b"\1", "blake2s")
    return first, hmac.digest(secret, first + b"\2", "blake2s")
