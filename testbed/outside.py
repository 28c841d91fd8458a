"""A host that stands for the Internet: it runs a name server and Pebble, an ACME CA for tests.

The nodes and Pebble resolve names there. Every name leads to the first node until it is pointed elsewhere.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Sequence

from testbed.cluster import Testbed
from testbed.errors import RequirementMissing
from testbed.host import Host
from testbed.process import run, wait_until

_ACME_PORT = 14000
_PEBBLE_CONTROL_PORT = 15000
_DNS_CONTROL_PORT = 8055
_START_S = 60


class Outside:
    """The outside host of a testbed. It holds no state: any object made for the host sees the same servers."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.directory = f"https://{host.address}:{_ACME_PORT}/dir"
        self.dns_control = f"http://{host.address}:{_DNS_CONTROL_PORT}"
        self.ca_file = host.folder / "pebble.crt"  # of Pebble's own HTTPS port
        self.roots_file = host.folder / "roots.pem"  # of the certificates that it issues
        self.ca_log = host.folder / "pebble.log"
        self._settings_file = host.folder / "pebble.json"

    @classmethod
    def of(cls, testbed: Testbed) -> Outside:
        """Return the testbed's outside host with its servers running. The first call adds it after the others."""
        if not shutil.which("pebble"):
            raise RequirementMissing("pebble is not installed: run scripts/setup")
        hosts = testbed.hosts
        nodes = [host for host in hosts if not cls(host).ca_file.exists()]
        if not nodes:
            raise RequirementMissing("the testbed has no hosts: make some with `scripts/testbed up 3`")
        added = Host(testbed.layout, testbed.switch, testbed.layout.host_name(len(hosts) + 1))
        outside = cls(next((host for host in hosts if host not in nodes), added))
        outside.host.power_on(None)
        outside._start_dns(nodes[0].address)
        outside.start_ca()
        outside.resolve_for([host for host in (*nodes, outside.host) if host.powered()])
        return outside

    @property
    def acme_command(self) -> list[str]:
        """The arguments of swarm-cli that make Pebble a cluster's CA."""
        return ["route", "acme", "--ca", self.directory, "--ca-file", str(self.ca_file), "--accept-terms"]

    def resolve_for(self, hosts: Sequence[Host]) -> None:
        """Become the name server of these hosts, until their next boot."""
        for host in hosts:
            host.run(["tee", "/etc/resolv.conf"], stdin=f"nameserver {self.host.address}\n")

    def point(self, name: str, *addresses: str) -> None:
        """Make a name lead to these IPv4 addresses."""
        self._tell_dns("clear-a", host=name)
        self._tell_dns("add-a", host=name, addresses=addresses)

    def start_ca(self) -> None:
        """Start Pebble unless it runs. A new one knows no account, and has a new root."""
        if self._runs("pebble"):
            return
        if not self._settings_file.exists():
            self._write_settings()
        pebble = ["pebble", "-config", str(self._settings_file), "-dnsserver", f"{self.host.address}:53"]
        self.host.spawn(["env", "PEBBLE_VA_NOSLEEP=1", *pebble], self.ca_log)
        self._wait_for(self.directory)
        self.trust(self._wait_for(f"https://{self.host.address}:{_PEBBLE_CONTROL_PORT}/roots/0"))

    def stop_ca(self) -> None:
        self.host.kill("pebble")
        wait_until(lambda: not self._runs("pebble"), "the end of Pebble", _START_S)

    def trust(self, root: str) -> None:
        """Add a certificate in PEM to `roots_file`."""
        known = self.roots_file.read_text() if self.roots_file.exists() else ""
        if root not in known:
            longer = self.roots_file.with_suffix(".new")
            longer.write_text(known + root)
            longer.replace(self.roots_file)  # clients read it meanwhile

    def _start_dns(self, default_address: str) -> None:
        if self._runs("pebble-challtestsrv"):
            return
        unused = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="]
        ports = [f"-dns01={self.host.address}:53", f"-management={self.host.address}:{_DNS_CONTROL_PORT}"]
        server = ["pebble-challtestsrv", *unused, *ports, f"-defaultIPv4={default_address}"]
        self.host.spawn(server, self.host.folder / "dns.log")
        self._wait_for(self.dns_control)

    def _write_settings(self) -> None:
        address, key = self.host.address, self.ca_file.with_suffix(".key")
        request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=pebble -addext"
        run([*request.split(), f"subjectAltName=IP:{address}", "-keyout", key, "-out", self.ca_file])
        settings = {
            "listenAddress": f"{address}:{_ACME_PORT}",
            "managementListenAddress": f"{address}:{_PEBBLE_CONTROL_PORT}",
            "certificate": str(self.ca_file),
            "privateKey": str(key),
            "httpPort": 80,
            "tlsPort": 443,
        }
        self._settings_file.write_text(json.dumps({"pebble": settings}))

    def _runs(self, program: str) -> bool:
        return any(process.name == program for process in self.host.processes())

    def _wait_for(self, url: str) -> str:
        """Wait until a server answers, and return the answer."""
        curl = ["curl", "-sS", url, *(["--cacert", str(self.ca_file)] if url.startswith("https") else [])]
        wait_until(lambda: self.host.run(curl, check=False).returncode == 0, f"an answer of {url}", _START_S, 0.1)
        return self.host.run(curl).stdout

    def _tell_dns(self, action: str, **fields: object) -> None:
        self.host.run(["curl", "-fsS", "-d", json.dumps(fields), f"{self.dns_control}/{action}"])
