"""Bytes that were right once: for everything that reads files, certificates or messages of others."""

import os

from hypothesis import strategies as st

ROUNDS = int(os.environ.get("FUZZ_ROUNDS", "4"))  # a long run sets more
EXAMPLES = 10 * ROUNDS


@st.composite
def mangled(draw: st.DrawFn, valid: bytes) -> bytes:
    """Sound bytes with a few of them changed, missing or added."""
    data = bytearray(valid)
    for _ in range(draw(st.integers(1, 4))):
        place = draw(st.integers(0, len(data)))
        data[place : place + draw(st.integers(0, 5))] = draw(st.binary(max_size=5))
    return bytes(data)


def damaged(valid: bytes) -> st.SearchStrategy[bytes]:
    """What a disk may make of a file: a few bytes changed, an end or a page missing, or anything."""
    ends = st.integers(0, len(valid)).map(lambda end: valid[:end])
    pages = st.integers(0, len(valid)).map(lambda at: valid[:at] + bytes(len(valid[at : at + 64])) + valid[at + 64 :])
    return mangled(valid) | ends | pages | st.binary(max_size=100)
