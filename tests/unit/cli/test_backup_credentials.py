"""Passphrases and SSH keys of backups are read alike, however they were saved and wherever they come from."""

import io
import os
import subprocess
import sys

import click
import pytest
from swarm_api.backup_pb2 import BackupHead
from swarm_api.backup_target_state_pb2 import BackupCredentials, BackupTargetSpec
from swarm_api.restic.targets import TargetError, repository_in
from swarm_api.security.backup_file import write_backup
from swarm_cli.errors import InputError
from swarm_cli.local.password import VARIABLE, passphrases_to_try, read_passphrase
from swarm_cli.main import run

from tests.programs import needs

WORDS = "grüne  Pferde springen"
FORMS = ["{}", "{}\n", "{}\r", "{}\n\n", "{} \r\n", "\r\n\t{}\r\n\r\n", "\ufeff{}\r\n", "{}\u00a0\n"]


@pytest.mark.parametrize("form", FORMS)
def test_every_source_gives_the_passphrase_as_it_is_typed(form, tmp_path, monkeypatch):
    text, file = form.format(WORDS), tmp_path / "words"
    found = []
    for encoding in ("utf-8", "utf-16"):
        file.write_bytes(text.encode(encoding))
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(file.read_bytes())))
        found += [read_passphrase(source, is_new=True) for source in (str(file), "-")]
        found.append(passphrases_to_try(str(file))[0])
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(click, "prompt", lambda *_, **__: text)
    found.append(read_passphrase(None, is_new=True))
    monkeypatch.setenv(VARIABLE, text)
    found += [read_passphrase(None, is_new=True), passphrases_to_try(None)[0]]
    assert set(found) == {WORDS.encode()}


def test_blanks_are_no_passphrase(monkeypatch):
    monkeypatch.setenv(VARIABLE, " " * 20)
    with pytest.raises(InputError, match="empty"):
        read_passphrase(None, is_new=True)


@pytest.mark.parametrize(
    ("source", "given", "taken"),
    [
        pytest.param("file", b"words\n\n", b"words\n", id="blank line"),
        pytest.param("file", b"\xef\xbb\xbfwords \r\n\r\n", b"\xef\xbb\xbfwords \r\n", id="Notepad, 0.2"),
        pytest.param("file", b"\xef\xbb\xbfwords \r\n\r\n", b"words \n", id="Notepad, 0.3"),
        pytest.param("file", "words \r\n".encode("utf-16"), "words \r\n".encode("utf-16"), id="PowerShell, 0.2"),
        pytest.param("file", "words \r\n".encode("utf-16"), b"words ", id="PowerShell, 0.3"),
        pytest.param("file", b" \xff\x00\x01 \n", b" \xff\x00\x01 ", id="random bytes"),
        pytest.param("file", b"   \n", b"   ", id="only blanks"),
        pytest.param("variable", b"words \r\n", b"words \r\n", id="variable"),
    ],
)
def test_a_backup_opens_with_what_an_earlier_release_was_given(source, given, taken, tmp_path, monkeypatch):
    (tmp_path / "backup").write_bytes(b"".join(write_backup(BackupHead(), [b"state"], taken, work_factor=4)))
    (tmp_path / "words").write_bytes(given)
    options = ["--passphrase-file", str(tmp_path / "words")]
    if source == "variable":
        monkeypatch.setenv(VARIABLE, os.fsdecode(given))
        options = []
    assert run(["backup", "--check", *options, str(tmp_path / "backup")]) == 0


def keygen(file, *options):
    return subprocess.run(["ssh-keygen", "-f", file, *options], check=True, capture_output=True, text=True).stdout


def key_for_ssh(text):
    spec = BackupTargetSpec(url="sftp://ann@store.test/backups", host_key="ssh-ed25519 AAAAC3")
    return repository_in(spec, BackupCredentials(ssh_key=text), "cluster").sftp.private_key


@needs("ssh-keygen")
@pytest.mark.parametrize("key_format", ["RFC4716", "PEM", "PKCS8"])
def test_a_pasted_key_is_one_that_ssh_reads_and_an_encrypted_one_is_refused(key_format, tmp_path):
    file = tmp_path / "key"
    keygen(file, "-t", "ecdsa", "-m", key_format, "-N", "")
    private, public = file.read_text(), keygen(file, "-y")
    for line_end in (" \n", "\r\n", "\n    ", "\n\n", " "):
        file.write_text(key_for_ssh("The key:\n" + private.replace("\n", line_end)) + "\n")
        assert keygen(file, "-y") == public

    keygen(file, "-p", "-m", key_format, "-N", WORDS)
    with pytest.raises(TargetError, match="has a passphrase"):
        key_for_ssh(file.read_text())
