"""What the tests of a node's backups share."""

import hashlib
import json
import os
import subprocess
from base64 import b64encode
from collections.abc import AsyncIterator
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305
from swarm_api.node_backups_pb2 import ResticRepository, SnapshotProgress, StoredSnapshot

from tests.programs import needs

needs_restic = needs("restic")


def new_repository(folder: Path, password: str = "secret") -> ResticRepository:
    subprocess.run(["restic", "init", "--no-cache", "--repo", folder], input=password.encode(), check=True)
    _weaken_key(folder, password.encode())
    return ResticRepository(folder=str(folder), password=password)


def _weaken_key(folder: Path, password: bytes) -> None:
    """Replace the repository's key file by one that opens at once; restic's own costs half a second in each call."""
    command = ["restic", "cat", "masterkey", "--no-cache", "--no-lock", "--quiet", "--repo", str(folder)]
    master_key = subprocess.check_output(command, input=password)
    salt, nonce = os.urandom(64), os.urandom(16)
    derived = hashlib.scrypt(password, salt=salt, n=2, r=1, p=1)
    cipher_key, mac_k, mac_r = derived[:32], derived[32:48], derived[48:]
    encrypted = Cipher(algorithms.AES(cipher_key), modes.CTR(nonce)).encryptor().update(master_key)
    mac_s = Cipher(algorithms.AES(mac_k), modes.ECB()).encryptor().update(nonce)
    data = nonce + encrypted + Poly1305.generate_tag(mac_r + mac_s, encrypted)
    fields = {"N": 2, "r": 1, "p": 1, "salt": b64encode(salt).decode(), "data": b64encode(data).decode()}
    (old,) = (folder / "keys").iterdir()
    content = json.dumps(json.loads(old.read_bytes()) | fields).encode()
    old.with_name(hashlib.sha256(content).hexdigest()).write_bytes(content)
    old.unlink()


async def completed(answers: AsyncIterator[SnapshotProgress]) -> StoredSnapshot:
    last = [answer async for answer in answers][-1]
    assert last.is_complete
    return last.snapshot
