"""User tokens in the header `Authorization`.

A token holds a certificate and its key. Over gRPC the TLS handshake proves that the caller has the key; here the key
itself does.
"""

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from swarm_api.client.errors import AccessError
from swarm_api.client.user_token import PREFIX, read_user_token
from swarm_api.security.identity import CertificateError, certified_key, load_certificate, load_key

from swarm_manager.errors import DeniedError


def proven_certificate(authorization: str) -> bytes:
    """Return the certificate (PEM) of the token in this header. Raise DeniedError unless the token has its key."""
    scheme, _, token = authorization.partition(" ")
    if scheme.lower() != "bearer" or not token.strip().startswith(PREFIX):
        raise DeniedError(f"The header Authorization must be 'Bearer' and a user token, which begins with {PREFIX}.")
    try:
        _, _, certificate_pem, key_pem = read_user_token(token)
        # A key file states its public key, too. Only one that is computed from the private number proves anything.
        key = ec.derive_private_key(load_key(key_pem).private_numbers().private_value, ec.SECP256R1())
        if key.public_key() != certified_key(certificate_pem):
            raise CertificateError("the key is not the certificate's")
    except (AccessError, ValueError, RecursionError) as error:
        raise DeniedError("The token is damaged or cut off; copy it again, or make a new one.") from error
    return load_certificate(certificate_pem).public_bytes(Encoding.PEM)  # without any text around it
