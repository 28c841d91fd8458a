"""The part of the sample that begins with 0.5: a followed repository, autoscaling, and a project's writable folders.

The stack `blog` follows the repository and is autoscaled. The stack `wiki` has a folder that its container has written,
and one that it has not. The repository, the project and the node's volumes for both folders are kept in the folder of
`site.py`, whose backup target and certificate this part uses.
"""

import json
import shlex
import sys

from testbed import git_https
from tests.released.sample import ADDRESS, IMAGE, Sample
from tests.released.site import FOLDER

#: The value of a variable that only the follow has.
GREETING = "héllo"
#: The files of the wiki's container in a record.
WIKI_FILES = {
    "app/main.py": "second",
    "app/unused.py": "first",
    "app/pages/home.txt": "by the container",
    "app/pages/new.txt": "by the container",
    "app/settings/copied.conf": "by the container",
    "theme/site.css": "first",
}
_FOLDER = f"{FOLDER}/studio"
_VOLUMES = "/var/lib/docker/volumes"
_GIT_PORT = "8443"
_GIT = "git -C git/blog -c user.name=Ann -c user.email=ann@example.com"
_BLOG = f"""
services:
  web:
    image: {IMAGE}
    command: httpd -f
    stop_signal: SIGKILL
    env_file: edition.env
    environment: {{GREETING: "${{GREETING}}"}}
    deploy: {{x-autoscale: {{min: 1, max: 3, cpu: 0.5}}, update_config: {{monitor: 100ms}}}}
"""
_WIKI = f"""
services:
  web:
    image: {IMAGE}
    command: httpd -f
    stop_signal: SIGKILL
    deploy: {{update_config: {{monitor: 100ms}}}}
    volumes:
      - {{type: bind, source: ./app, target: /app}}
      - ./theme:/theme
"""
_INPUTS = f"""
mkdir -p git/blog/deploy wiki/app/pages wiki/app/settings wiki/theme
printf token-4 > git/token
cp ../own.crt git/https.crt
cp ../own.key git/https.key
{_GIT} init --initial-branch=live
echo {shlex.quote(_BLOG)} > git/blog/deploy/compose.yaml
cd wiki
echo {shlex.quote(_WIKI)} > compose.yaml
echo first | tee app/main.py app/unused.py app/pages/home.txt app/pages/spam.txt app/settings/copied.conf theme/site.css
"""
_CONTAINER_WRITES = """
cd /app
echo by the container | tee pages/home.txt pages/new.txt settings/copied.conf
rm pages/spam.txt
"""
#: New code, a conflict and a file that was copied back: `.raftswarm-sent` notes each in another way.
#: Backups begin only here, because a folder that has them from the start never counts as unwritten.
_SECOND_RELEASE = """
echo second | tee app/main.py app/pages/home.txt
echo by the container > app/settings/copied.conf
sed -i 's|target: /app|&, x-backup: {schedule: "0 3 29 2 *"}|' compose.yaml
"""


class Studio:
    """Makes or unpacks this part, changes it as its users would, and asks its containers through the engine."""

    def __init__(self, sample: Sample) -> None:
        self._sample, self._host = sample, sample.host
        self._host.run(["mkdir", "-p", _FOLDER])

    def make(self) -> None:
        """Add it to a cluster that has the site."""
        self._shell(_INPUTS)
        self._make_blog()
        self._make_wiki()

    def serve_repository(self) -> None:
        """Start the git server, and have the host trust it."""
        self._shell("rm -f git/https.pid; cat git/https.crt >> /etc/ssl/certs/ca-certificates.crt")
        server = [sys.executable, "-I", git_https.__file__, ADDRESS, _GIT_PORT, f"{_FOLDER}/git"]
        self._host.spawn(server, self._host.folder / "git.log")
        self._sample.swarm.wait(lambda: bool(self._shell("cat git/https.pid")), "the git server", 60)

    def commit(self, edition: int) -> None:
        """Add a commit that sets the blog's variable EDITION."""
        self._shell(f"echo EDITION={edition} > git/blog/deploy/edition.env")
        self._shell(f"{_GIT} add --all; {_GIT} commit -m 'Publish edition {edition}'")

    def blog_variables(self) -> list[str]:
        """Return EDITION and GREETING as the blog's container has them."""
        return self._inside("blog_web", "echo $EDITION $GREETING").split()

    def deploy_wiki(self, edits: str = "") -> None:
        """Run a script in the wiki's project, and deploy that."""
        self._shell(f"cd wiki; {edits}")
        self._sample.run(f"up -f {_FOLDER}/wiki/compose.yaml")

    def wiki_files(self) -> dict[str, str]:
        """Return the text of each file in both folders, without Raftswarm's own."""
        found = self._inside("wiki_web", "find app theme -name '.raftswarm*' -prune -o -type f -exec grep -H '' {} +")
        return dict(line.split(":", 1) for line in found.splitlines())

    def save_volumes(self) -> None:
        """Keep the wiki's volumes with what the node has put next to their files, and with times in nanoseconds."""
        self._shell("docker volume inspect $(docker volume ls -q --filter name=^wiki_) > volumes.json")
        self._shell(f"cd {_VOLUMES}; tar --format=posix -cf {_FOLDER}/volumes.tar wiki_*")

    def unpack_volumes(self) -> None:
        """Give the host's engine the saved volumes."""
        for volume in json.loads(self._shell("cat volumes.json")):
            labels = [f"--label={key}={value}" for key, value in (volume["Labels"] or {}).items()]
            self._host.run(["docker", "volume", "create", *labels, volume["Name"]])
        self._shell(f"tar --numeric-owner -xf volumes.tar -C {_VOLUMES}")

    def _make_blog(self) -> None:
        self.commit(edition=1)
        self.serve_repository()
        self._sample.run(f"secret create blog_token {_FOLDER}/git/token")
        settings = f"--branch live --path deploy --secret blog_token -e GREETING={GREETING}"
        self._sample.run(f"stack follow blog https://{ADDRESS}:{_GIT_PORT}/blog {settings}")

    def _make_wiki(self) -> None:
        self.deploy_wiki()
        self._inside("wiki_web", _CONTAINER_WRITES)
        self._sample.swarm.wait(lambda: bool(self._written_volumes()), "the report of the writes", 120)
        self.deploy_wiki(_SECOND_RELEASE)
        assert self.wiki_files() == WIKI_FILES, self.wiki_files()
        self._sample.swarm.cli("backups", "run", *self._written_volumes())

    def _written_volumes(self) -> list[str]:
        return [name for name in self._sample.run("volume ls -q").split() if name.startswith("wiki_")]

    def _inside(self, service: str, script: str) -> str:
        container = f'"$(docker ps -q --filter name=^{service} | head -1)"'
        return self._shell(f"docker exec -w / {container} sh -ec {shlex.quote(script)}")

    def _shell(self, script: str) -> str:
        return self._host.run(["env", "-C", _FOLDER, "sh", "-ec", script]).stdout
