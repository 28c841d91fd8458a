"""An S3 server on a host, as a target for backups."""

import secrets
from pathlib import Path

from testbed.clients import garage
from testbed.host import Host
from testbed.process import wait_until

_PORT = 3900
_BUCKET = "backups"
_ACCESS_KEY = "GK" + "0" * 24
_SETTINGS = """\
metadata_dir = "{folder}/meta"
data_dir = "{folder}/data"
db_engine = "sqlite"
replication_factor = 1
compression_level = "none"
rpc_bind_addr = "127.0.0.1:3901"
rpc_public_addr = "127.0.0.1:3901"
rpc_secret = "{secret}"

[s3_api]
s3_region = "us-east-1"
api_bind_addr = "{address}:{port}"
"""


class S3Server:
    """Garage with one bucket. Its data are on the disk of its host, and it ends with the host."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.url = f"s3:http://{host.address}:{_PORT}/{_BUCKET}"
        self._folder = host.folder / "garage"
        self._settings = self._folder / "garage.toml"
        self._secret_key, self._passphrase = self._folder / "secret-key", self._folder / "passphrase"
        self._program: list[str | Path] = [garage(), "--config", self._settings]

    def create(self) -> None:
        """Start it for the first time, and make the bucket and its key."""
        self._folder.mkdir()
        self._settings.write_text(
            _SETTINGS.format(folder=self._folder, secret=secrets.token_hex(32), address=self.host.address, port=_PORT)
        )
        for file in (self._secret_key, self._passphrase):
            file.write_text(secrets.token_hex(32))
        self.start()
        node = self._admin("node", "id", "--quiet").partition("@")[0]
        self._admin("layout", "assign", "--zone=testbed", "--capacity=100G", node)
        self._admin("layout", "apply", "--version=1")
        self._admin("bucket", "create", _BUCKET)
        self._admin("key", "import", "--yes", _ACCESS_KEY, self._secret_key.read_text())
        self._admin("bucket", "allow", "--read", "--write", _BUCKET, "--key", _ACCESS_KEY)

    def start(self) -> None:
        """Return when it answers."""
        self.host.spawn([*self._program, "server"], self._folder / "log")
        status = [*self._program, "status"]
        wait_until(lambda: self.host.run(status, check=False).returncode == 0, "the S3 server's start", 60, 0.1)

    def stop(self) -> None:
        self.host.kill("garage")

    def set_full(self, is_full: bool) -> None:
        self._admin("bucket", "set-quotas", _BUCKET, "--max-size", "1" if is_full else "none")

    def stored_bytes(self) -> int:
        return int(self.host.run(["du", "-sb", self._folder / "data"], check=False).stdout.split()[0])

    def flags(self) -> list[str]:
        """Return the flags with which `swarm-cli` opens the bucket."""
        keys = [f"--access-key={_ACCESS_KEY}", f"--secret-key-file={self._secret_key}"]
        return [*keys, f"--passphrase-file={self._passphrase}"]

    def restic(self, repository: str) -> list[str]:
        """Return the command of plain restic for a repository in the bucket."""
        keys = [f"AWS_ACCESS_KEY_ID={_ACCESS_KEY}", f"AWS_SECRET_ACCESS_KEY={self._secret_key.read_text()}"]
        return ["env", *keys, "restic", f"--repo={self.url}/{repository}", f"--password-file={self._passphrase}"]

    def _admin(self, *words: str) -> str:
        return self.host.run([*self._program, *words]).stdout
