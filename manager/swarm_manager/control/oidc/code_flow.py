"""The authorization code flow of OpenID Connect, with PKCE.

Theory of operation
    The browser keeps one random secret in a cookie. The state, the nonce and the PKCE verifier are derived from it,
    and none of them gives it away. So the managers remember nothing between the two steps, and the provider's code is
    of use only to the browser that asked for it. The provider accepts each code once.
"""

import base64
import hashlib
import hmac
import time
from collections.abc import Mapping
from contextlib import suppress
from urllib.parse import quote, urlencode

from joserfc import jwt
from joserfc.errors import JoseError
from joserfc.jwk import JWKRegistry
from joserfc.jws import JWSRegistry
from swarm_api.objects_pb2 import OidcConfig
from swarm_api.oidc_pb2 import OidcAttempt
from swarm_api.spec.oidc import CALLBACK_PATH

from swarm_manager.control.oidc.provider import Document, Provider, refusal
from swarm_manager.core.access.oidc import Claims, lacks_claims
from swarm_manager.errors import DeniedError

_ALGORITHMS = [*(f"{family}{bits}" for family in ("RS", "PS", "ES") for bits in (256, 384, 512)), "EdDSA", "Ed25519"]
_CLOCK_SKEW_S = 120
_MAX_KEYS = 50
_MAX_SUBJECT_LENGTH = 255


def login_url(provider: Provider, attempt: OidcAttempt) -> str:
    """Return the URL at which the provider asks the person to log in."""
    usual_scopes = ["profile", "email", "groups"] if provider.supports("scopes", "groups") else ["profile", "email"]
    query = {
        "response_type": "code",
        "client_id": provider.config.client_id,
        "redirect_uri": attempt.origin + CALLBACK_PATH,
        "scope": " ".join(dict.fromkeys(["openid", *(provider.config.scopes or usual_scopes)])),
        "state": _derived(attempt, "state"),
        "nonce": _derived(attempt, "nonce"),
        "code_challenge": _base64url(hashlib.sha256(_derived(attempt, "verifier").encode()).digest()),
        "code_challenge_method": "S256",
    }
    url = provider.url("authorization_endpoint")
    return f"{url}{'&' if '?' in url else '?'}{urlencode(query)}"


def code_in(parameters: Mapping[str, str], attempt: OidcAttempt, config: OidcConfig) -> str:
    """Return the code with which the provider sent the browser back, if it answers this attempt."""
    if not hmac.compare_digest(parameters.get("state", "").encode(), _derived(attempt, "state").encode()):
        raise DeniedError("This login is not the latest one that began in this browser; log in again.")
    if parameters.get("error"):
        raise refusal(parameters)
    if parameters.get("iss", config.issuer) != config.issuer or not parameters.get("code"):
        raise DeniedError("This login has no code from the cluster's identity provider; log in again.")
    return parameters["code"]


async def claims_for(code: str, attempt: OidcAttempt, provider: Provider) -> Claims:
    """Redeem the code, and return what the provider says of the person."""
    tokens = await _tokens(code, attempt, provider)
    claims = _signed_claims(tokens.get("id_token"), await provider.ask("jwks_uri"))
    _check_claims(claims, attempt, provider.config)
    if not lacks_claims(provider.config, claims) or not provider.metadata.get("userinfo_endpoint"):
        return claims
    userinfo = await provider.ask("userinfo_endpoint", f"Bearer {tokens.get('access_token')}")
    if userinfo.get("sub") != claims["sub"]:
        raise _invalid("names another person than its userinfo does")
    return claims | userinfo


async def _tokens(code: str, attempt: OidcAttempt, provider: Provider) -> Document:
    client_id, secret = provider.config.client_id, provider.config.client_secret
    form = {
        "grant_type": "authorization_code",
        "code": code,
        "redirect_uri": attempt.origin + CALLBACK_PATH,
        "code_verifier": _derived(attempt, "verifier"),
    }
    if not secret:
        return await provider.ask("token_endpoint", form=form | {"client_id": client_id})
    methods = "token_endpoint_auth_methods"
    if provider.supports(methods, "client_secret_post") and not provider.supports(methods, "client_secret_basic"):
        return await provider.ask("token_endpoint", form=form | {"client_id": client_id, "client_secret": secret})
    login = f"{quote(client_id, safe='')}:{quote(secret, safe='')}"
    return await provider.ask("token_endpoint", f"Basic {base64.b64encode(login.encode()).decode()}", form)


def _signed_claims(token: object, key_set: Document) -> Document:
    """Try every key: a token need not name its own, and a set may have keys of types that the library lacks."""
    if not isinstance(token, str):
        raise _invalid("is missing")
    registry = JWSRegistry(algorithms=_ALGORITHMS, strict_check_header=False)
    keys = key_set.get("keys")
    if isinstance(keys, list):
        for key in keys[:_MAX_KEYS]:
            with suppress(JoseError, ValueError, TypeError, KeyError, RecursionError):
                return dict(jwt.decode(token, JWKRegistry.import_key(key), registry=registry).claims)
    raise _invalid("is not signed with one of its public keys")


def _check_claims(claims: Document, attempt: OidcAttempt, config: OidcConfig) -> None:
    audience, subject = claims.get("aud"), claims.get("sub")
    audiences = audience if isinstance(audience, list) else [audience]
    if claims.get("iss") != config.issuer:
        raise _invalid("is of another issuer")
    if config.client_id not in audiences or claims.get("azp", config.client_id) != config.client_id:
        raise _invalid("is for another client")
    if claims.get("nonce") != _derived(attempt, "nonce"):
        raise _invalid("is of another login")
    if not (isinstance(subject, str) and subject.isprintable() and 0 < len(subject) <= _MAX_SUBJECT_LENGTH):
        raise _invalid("names no person")
    begins, ends = claims.get("nbf", 0), claims.get("exp")
    if not isinstance(begins, int | float) or not isinstance(ends, int | float):
        raise _invalid("does not say when it is valid")
    if not begins - _CLOCK_SKEW_S <= time.time() <= ends + _CLOCK_SKEW_S:
        raise _invalid("is not valid now", check="the clocks of the provider and the managers")


def _invalid(why: str, check: str = "the provider's settings") -> DeniedError:
    return DeniedError(f"The identity provider's ID token {why}; ask an admin to check {check}.")


def _derived(attempt: OidcAttempt, purpose: str) -> str:
    return _base64url(hmac.digest(attempt.secret.encode(), purpose.encode(), "sha256"))


def _base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")
