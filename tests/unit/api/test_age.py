"""An age file is read as it was written, or refused: there is nothing in between."""

import io
import itertools

import pyrage
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from swarm_api.security import age
from swarm_api.security.age import CHUNK_BYTES, AgeError, NotAnAgeFileError, WrongPassphraseError

pytestmark = pytest.mark.long

PASSPHRASE = b"correct horse"


def encrypted(plain: bytes, passphrase: bytes = PASSPHRASE) -> bytes:
    return b"".join(age.encrypt([plain], passphrase, work_factor=1))


def decrypted(data: bytes, passphrase: bytes = PASSPHRASE) -> bytes:
    return b"".join(age.decrypt(io.BytesIO(data), passphrase))


class Trickle:
    """A pipe that gives a few bytes at a time."""

    def __init__(self, data: bytes) -> None:
        self._source = io.BytesIO(data)
        self._sizes = itertools.cycle((1, 7, 1000))

    def read(self, size_bytes: int) -> bytes:
        return self._source.read(min(size_bytes, next(self._sizes)))


@given(st.lists(st.binary(max_size=300), max_size=8))
def test_what_was_encrypted_is_read_again_whatever_the_pieces(pieces: list[bytes]) -> None:
    data = b"".join(age.encrypt(pieces, PASSPHRASE, work_factor=1))
    assert decrypted(data) == b"".join(pieces)
    assert b"".join(age.decrypt(Trickle(data), PASSPHRASE)) == b"".join(pieces)


@pytest.mark.parametrize("size", [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES])
def test_another_implementation_reads_it(size: int) -> None:
    plain = bytes(range(256)) * (size // 256) + bytes(size % 256)
    data = encrypted(plain)
    assert decrypted(data) == plain
    assert pyrage.passphrase.decrypt(data, PASSPHRASE.decode()) == plain


def test_it_reads_what_another_implementation_wrote() -> None:
    """Long: pyrage makes scrypt cost a second."""
    plain = b"state " * 30_000
    assert decrypted(pyrage.passphrase.encrypt(plain, PASSPHRASE.decode())) == plain


LONG = encrypted(b"state " * 30_000)  # three chunks
HEADER_BYTES = LONG.index(b"\n--- ") + len("\n--- ") + 43 + len("\n") + 16


@settings(max_examples=300)
@given(st.one_of(st.integers(0, HEADER_BYTES * 8 - 1), st.integers(0, len(LONG) * 8 - 1)))
def test_any_flipped_bit_is_refused(bit: int) -> None:
    data = bytearray(LONG)
    data[bit // 8] ^= 1 << bit % 8
    with pytest.raises(AgeError):
        decrypted(bytes(data))


@given(st.integers(0, len(LONG) - 1))
def test_any_truncation_is_refused(size: int) -> None:
    with pytest.raises(AgeError):
        decrypted(LONG[:size])


@pytest.mark.parametrize("chunks", [1, 2])
def test_a_cut_between_two_chunks_is_refused(chunks: int) -> None:
    with pytest.raises(AgeError, match="cut off"):
        decrypted(LONG[: HEADER_BYTES + chunks * (CHUNK_BYTES + 16)])


@given(st.binary(min_size=1, max_size=40))
def test_anything_added_is_refused(more: bytes) -> None:
    with pytest.raises(AgeError):
        decrypted(LONG + more)


def test_chunks_in_another_order_are_refused() -> None:
    size = CHUNK_BYTES + 16
    cuts = (0, HEADER_BYTES, HEADER_BYTES + size, HEADER_BYTES + 2 * size, len(LONG))
    header, first, second, rest = (LONG[start:end] for start, end in itertools.pairwise(cuts))
    with pytest.raises(AgeError):
        decrypted(header + second + first + rest)


def test_a_chunk_of_another_file_with_the_same_passphrase_is_refused() -> None:
    other = encrypted(b"state " * 30_000)
    with pytest.raises(AgeError):
        decrypted(LONG[:HEADER_BYTES] + other[HEADER_BYTES:])


@given(st.binary(max_size=40))
def test_another_passphrase_is_refused_in_a_sentence_of_its_own(passphrase: bytes) -> None:
    if passphrase != PASSPHRASE:
        with pytest.raises(WrongPassphraseError, match="passphrase"):
            decrypted(LONG, passphrase)


@given(st.binary(max_size=200))
def test_other_files_are_refused(data: bytes) -> None:
    with pytest.raises(NotAnAgeFileError):
        decrypted(data)


def test_a_forged_cost_does_not_take_the_memory_of_the_machine() -> None:
    with pytest.raises(AgeError, match="memory"):
        decrypted(LONG.replace(b" 1\n", b" 40\n", 1))


def test_nothing_of_the_plaintext_is_in_the_file_and_no_two_are_alike() -> None:
    assert b"state" not in LONG
    assert encrypted(b"state " * 30_000)[HEADER_BYTES:] != LONG[HEADER_BYTES:]


def test_the_cost_in_use_is_that_of_the_age_command() -> None:
    data = b"".join(age.encrypt([b"x"], PASSPHRASE))
    assert b" 18\n" in data
    assert decrypted(data) == b"x"
