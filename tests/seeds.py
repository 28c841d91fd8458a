"""Gives a test the same random values in every run, whichever tests ran before it and in whichever process.

`SOAK_SEED` chooses other values. Keys, and all values of the programs that a test starts, stay random.
"""

import contextlib
import os
import random
import secrets
from collections.abc import Iterator
from unittest.mock import patch

import hypothesis
from hypothesis.internal.conjecture import providers

SEED = os.environ.get("SOAK_SEED", "")


def configure_hypothesis() -> None:
    """Register the profiles, which try new examples only with `SOAK_SEED`."""
    busy = hypothesis.settings(
        derandomize=not SEED,
        database=None,
        print_blob=True,
        deadline=None,  # wall time per example says nothing on a busy machine
        suppress_health_check=[hypothesis.HealthCheck.too_slow],
    )
    hypothesis.settings.register_profile("busy", busy)
    hypothesis.settings.register_profile("quick", busy, max_examples=20)  # of the fast loop
    hypothesis.settings.load_profile("busy")
    if not SEED:
        # Hypothesis also draws the literals of all imported modules, which depend on the tests that ran before.
        patch.object(providers, "_get_local_constants", providers.Constants).start()


@contextlib.contextmanager
def seeded(name: str) -> Iterator[None]:
    """Derive this process's ids, tokens and random waits from a name."""
    random.seed(f"waits {SEED} {name}")
    ids = random.Random(f"ids {SEED} {name}")
    tokens = random.Random(f"tokens {SEED} {name}")

    def token_bytes(nbytes: int | None = None) -> bytes:
        return tokens.randbytes(secrets.DEFAULT_ENTROPY if nbytes is None else nbytes)

    with patch.multiple(secrets, randbits=ids.getrandbits, token_bytes=token_bytes):
        yield
