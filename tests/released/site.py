"""The part of the sample that begins with 0.3: backups, certificates, alerts, single sign-on and the HTTP APIs.

What lies outside the cluster is in one folder, which the record keeps: the backup target, the data that went into it,
the roots of the certificates, and a token. All servers are on the host's loopback.
"""

import json
import sys
from pathlib import Path

from swarm_api.defaults import WEB_PORT

from testbed.layout import CHECKOUT
from testbed.swarm import STATE_DIR
from tests.identity_provider import CLIENT_ID
from tests.released.neighbours import CLIENT_SECRET, PROVIDER_PORT, RECEIVER_PORT
from tests.released.sample import ADDRESS, IMAGE, Sample

FOLDER = "/var/lib/site"
TARGET = f"{FOLDER}/target"
#: The file with the root of each host's certificate.
ROOTS = {"own.test": "own.crt", "acme.test": "acme.crt", "private.test": "private.crt"}
#: The secret part of each alert channel's URL.
ALERT_PATHS = {"/hook/token-1", "/ping/token-2"}
_DEADLINE_S = 120
_COMPOSE = """
x-server: &server {image: "busybox:local", command: httpd -f, init: true}
services:
  front:
    <<: *server
    configs: [{source: page, target: /index.html}]
    x-routes:
      - {host: own.test, port: 80, certificate_secret: tls}
      - {host: acme.test, port: 80}
      - {host: private.test, port: 80, cluster_certificate: true}
  store:
    <<: *server
    volumes: ["files:/files", "rows:/rows"]
volumes:
  files:
    x-backup: {schedule: "0 3 29 2 *", keep: 5}
  rows:
    x-backup: {schedule: "0 3 29 2 *", dump: "base64 /rows/table", load: "base64 -d > /rows/table"}
configs: {page: {content: welcome}}
secrets: {tls: {file: own.pem}}
"""
_INPUTS = f"""
openssl req -x509 -nodes -days 3650 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=own.test \
    -addext subjectAltName=DNS:own.test,IP:{ADDRESS} -keyout own.key -out own.crt
cat own.crt own.key > own.pem
printf {CLIENT_SECRET} > client-secret
mkdir -p target data/rows data/files/empty data/files/private
head -c 2000 /dev/urandom > data/rows/table
head -c 2000 /dev/urandom > 'data/files/private/café menu'
ln -s private data/files/link
chown -R 1000:1001 data/files/private
chmod 750 data/files/private
"""
_PEBBLE = {
    "listenAddress": f"{ADDRESS}:14000",
    "managementListenAddress": f"{ADDRESS}:15000",
    "certificate": f"{FOLDER}/own.crt",
    "privateKey": f"{FOLDER}/own.key",
    "certificateValidityPeriod": 3650 * 86400,
}
_TRUST = f"--ca-file {FOLDER}/own.crt"
_WRITES = f"""
backup-target add shelf {TARGET} --passphrase-file /run/shop/secret
alert channel add hook http://{ADDRESS}:{RECEIVER_PORT}/hook/token-1 --kind webhook
alert channel add alive http://{ADDRESS}:{RECEIVER_PORT}/ping/token-2 --kind heartbeat
route acme --ca https://{ADDRESS}:14000/dir {_TRUST} --accept-terms --private-names on --name-check off
sso set --issuer https://{ADDRESS}:{PROVIDER_PORT} {_TRUST} --client-id {CLIENT_ID} --role ops=viewer \
    --client-secret-file {FOLDER}/client-secret
stack deploy -c {FOLDER}/compose.yaml site
""".strip().splitlines()
_WEB_URL = f"https://{ADDRESS}:{WEB_PORT}"
_CURL = "curl -fsS -m 30"


class Site:
    """Makes or unpacks this part, and looks at it with other programs than ours."""

    def __init__(self, sample: Sample) -> None:
        self._sample, self._host = sample, sample.host
        self._neighbours_log = self._host.folder / "neighbours.log"
        self._host.run(["mkdir", "-p", FOLDER])

    def make(self) -> None:
        """Add it to the sample's cluster."""
        self._shell(_INPUTS)
        self._write("compose.yaml", _COMPOSE)
        self._start_neighbours()
        self._start_ca()
        for line in _WRITES:
            self._sample.run(line)
        self.docker(f"run -d --name solo --init --restart always -e COLOUR=green -l team=x {IMAGE} sleep 9999")
        self._write("token", self._sample.run("token create --user alice --name script --for 87600h"))
        self._write("private.crt", self._sample.run("route ca"))
        self.wait_for_pages()
        self.sign_on()
        self._shell(f"cp -a data/files/. {self.folder_of('site_files')}")
        self._shell(f"cp -a data/rows/. {self.folder_of('site_rows')}")
        self._sample.run(f"volume backup site_files {FOLDER}/files.tar.gz")
        self._sample.run("backups run site_files site_rows")

    def unpack(self, archive: Path) -> None:
        """Bring back a recorded folder and its servers. The CA stays off, so no lost certificate is issued again."""
        self._host.run(["tar", "--numeric-owner", "-xf", archive, "-C", FOLDER])
        self._start_neighbours()

    def wait_for_pages(self) -> None:
        """Wait until each host name serves the page with a certificate of its own root."""
        for name, root in ROOTS.items():
            self._wait_for(f"{_CURL} --cacert {root} --resolve {name}:443:{ADDRESS} https://{name} | grep welcome")

    def sign_on(self) -> None:
        """Follow the redirects of a single sign-on, which end with a login link."""
        self._shell(f"cat own.crt {STATE_DIR}/node/ca.crt > /run/trusted.crt")
        # The link leads to the web page, which the build of a release's commit lacks.
        browser = f"{_CURL} --no-fail --cacert /run/trusted.crt --location --cookie '' --dump-header - -o /dev/null"
        headers = self._shell(f"{browser} {_WEB_URL}/auth/oidc/start")
        assert "/login?next=%2F#" in headers, headers
        assert "#error=" not in headers, headers

    def call_json_api(self, method: str) -> dict:
        """Send an empty request with alice's token."""
        access = f'--cacert {STATE_DIR}/node/ca.crt -H "Authorization: Bearer $(cat token)"'
        return json.loads(self._shell(f"{_CURL} {access} -X POST {_WEB_URL}/api/v1/{method}"))

    def docker(self, line: str) -> str:
        """Run a command of Docker's against the cluster."""
        return self._shell(f"docker -H unix:///run/raftswarm/docker.sock {line}")

    def alerted_paths(self) -> set[str]:
        return set(self._neighbours_log.read_text().splitlines())

    def folder_of(self, volume: str) -> str:
        """Return where the host's engine keeps a volume."""
        return self._host.engine.request("GET", f"/volumes/{volume}")["Mountpoint"]

    def contents(self, folder: str) -> list[str]:
        """List the name, mode, owner and link of all that a folder has, and the digest of each file."""
        found = self._shell(
            f"cd {folder}; find . -mindepth 1 -printf '%p %M %U:%G %l\\n' -type f -exec sha256sum {{}} +"
        )
        return sorted(found.splitlines())

    def _start_neighbours(self) -> None:
        program = [sys.executable, "-m", "tests.released.neighbours", f"{FOLDER}/own.pem"]
        self._host.spawn(["env", "-C", CHECKOUT, *program], self._neighbours_log)
        self._wait_for(f"{_CURL} http://{ADDRESS}:{RECEIVER_PORT}")

    def _start_ca(self) -> None:
        self._write("pebble.json", json.dumps({"pebble": _PEBBLE}))
        settings = ["PEBBLE_VA_NOSLEEP=1", "PEBBLE_VA_ALWAYS_VALID=1", "PEBBLE_WFE_NONCEREJECT=0"]
        pebble = ["pebble", "-config", f"{FOLDER}/pebble.json", "-dnsserver", f"{ADDRESS}:53"]
        self._host.spawn(["env", *settings, *pebble], self._host.folder / "pebble.log")
        self._wait_for(f"{_CURL} --cacert own.crt https://{ADDRESS}:15000/roots/0 -o acme.crt")

    def _wait_for(self, script: str) -> None:
        def succeeds() -> bool:
            self._shell(script)
            return True

        self._sample.swarm.wait(succeeds, f"the success of `{script}`", _DEADLINE_S)

    def _write(self, name: str, text: str) -> None:
        self._host.run(["tee", f"{FOLDER}/{name}"], stdin=text)

    def _shell(self, script: str) -> str:
        return self._host.run(["env", "-C", FOLDER, "sh", "-ec", script]).stdout
