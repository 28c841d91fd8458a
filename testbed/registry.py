"""Debian's docker-registry on a host of the testbed."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from testbed.host import Host
from testbed.images import installed
from testbed.images.archive import Image
from testbed.process import run, wait_until

USER = "ann"
_OCI = "application/vnd.oci.image"


class Registry:
    """A registry that ends with its host.  Those with the same folder have the same images."""

    def __init__(self, host: Host, port: int, folder: Path, name: str = "registry") -> None:
        self.address = f"{host.address}:{port}"
        self.log = folder / f"{port}.log"
        self._host = host
        self._names = f"IP:{host.address},DNS:{name}"
        self._folder = folder
        self._passwords, self._certificate = folder / f"{port}.htpasswd", folder / f"{port}.crt"

    def start(self, password: str = "", *, tls: bool = False, redirect_to: str = "") -> None:
        """Serve, with a password only to USER; `redirect_to` is the URL of a web server for the folder's blobs."""
        settings: dict[str, Any] = {
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": str(self._folder)}},
            "http": {"addr": self.address},
        }
        if password:
            self.set_password(password)
            settings["auth"] = {"htpasswd": {"realm": "testbed", "path": str(self._passwords)}}
        if tls:
            key = self._certificate.with_suffix(".key")
            request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=registry -addext"
            run([*request.split(), f"subjectAltName={self._names}", "-keyout", key, "-out", self._certificate])
            settings["http"]["tls"] = {"certificate": str(self._certificate), "key": str(key)}
        if redirect_to:
            settings["middleware"] = {"storage": [{"name": "redirect", "options": {"baseurl": redirect_to}}]}
        file = self.log.with_suffix(".yml")
        file.write_text(json.dumps(settings))
        self._host.spawn(["docker-registry", "serve", file], self.log)
        wait_until(lambda: f"listening on {self.address}" in self.log.read_text(), f"the registry {self.address}", 60)

    def set_password(self, password: str) -> None:
        """From now on accept only this password."""
        bcrypt = run(["perl", "-e", "print crypt($ARGV[0], $ARGV[1])", password, "$2b$04$" + "e" * 22]).stdout
        self._passwords.write_text(f"{USER}:{bcrypt}\n")

    def be_trusted_by(self, hosts: Iterable[Host]) -> None:
        """Give the hosts' engines the certificate."""
        for host in hosts:
            host.run(["install", "-D", self._certificate, f"/etc/docker/certs.d/{self.address}/ca.crt"])

    def blob(self, digest: str) -> Path:
        """The file of a manifest or a layer."""
        number = digest.partition(":")[2]
        return self._folder / "docker/registry/v2/blobs/sha256" / number[:2] / number / "data"

    def publish(self, image: Image) -> None:
        """Serve an image of `installed` under its name, which has a tag and no host.

        It is written into the registry's folder, with links to its uncompressed layers, so it takes no time.
        """
        name, _, tag = image.name.partition(":")
        layers = []
        for digest in image.layers:
            file, blob = installed.layer_file(digest), self.blob(f"sha256:{digest}")
            blob.parent.mkdir(parents=True, exist_ok=True)
            if not blob.exists():
                blob.symlink_to(file)
            size = file.stat().st_size
            layers.append({"mediaType": f"{_OCI}.layer.v1.tar", "digest": f"sha256:{digest}", "size": size})
        config = {"mediaType": f"{_OCI}.config.v1+json", "digest": self._store(image.config), "size": len(image.config)}
        document = {"schemaVersion": 2, "mediaType": f"{_OCI}.manifest.v1+json", "config": config, "layers": layers}
        manifest = self._store(json.dumps(document))
        links = {f"_layers/{part['digest']}": part["digest"] for part in (config, *layers)}
        links |= {f"_manifests/revisions/{manifest}": manifest, f"_manifests/tags/{tag}/current": manifest}
        for path, target in links.items():
            folder = self._folder / "docker/registry/v2/repositories" / name / path.replace(":", "/")
            folder.mkdir(parents=True, exist_ok=True)
            (folder / "link").write_text(str(target))

    def _store(self, text: str) -> str:
        """Keep a blob, and return its digest."""
        digest = f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"
        self.blob(digest).parent.mkdir(parents=True, exist_ok=True)
        self.blob(digest).write_text(text)
        return digest
