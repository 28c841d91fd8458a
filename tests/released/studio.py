"""The part of the sample that begins with 0.5: a followed repository, autoscaling, and a project's writable folders.

The stack `blog` follows the repository and is autoscaled. The stack `wiki` has a folder that its container has written,
and one that it has not. From 0.6 on, the stack `notes` comes from a checkout of git, and a deploy has set files aside
in its written folder. From 0.7 on, the stack `album` has a written folder with each value of `x-files`.
The repository, the projects and the node's volumes for their folders are kept in the folder of `site.py`, whose backup
target and certificate this part uses.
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
#: The files of the notes' container in a record, and those that their second release has set aside.
NOTES_FILES = {
    "app/main.py": "second",
    "app/settings.conf": "second",
    "app/local.conf": "first",
    "app/archive/index": "second",
}
NOTES_SET_ASIDE = {
    "unused.py": "first",
    "settings.conf": "by the container",
    "archive/index": "first",
}
#: The files of the album's container in a record.
ALBUM_FILES = {
    "dist/index.html": "second",
    "dist/cache.txt": "by the container",
    "photos/cover.txt": "first",
    "photos/new.txt": "by the container",
}
_FOLDER = f"{FOLDER}/studio"
_VOLUMES = "/var/lib/docker/volumes"
_PRINT_TEXTS = "-type f ! -name '.raftswarm*' ! -name '*.bin' -exec grep -H '' {} +"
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
_NOTES = f"""
services:
  web:
    image: {IMAGE}
    command: httpd -f
    stop_signal: SIGKILL
    deploy: {{update_config: {{monitor: 100ms}}}}
    volumes: [./app:/app]
"""
#: Git ignores `local.conf` and `archive`, which is too large for a deploy and so is uploaded.
_FIRST_NOTES = f"""
mkdir -p notes/app/archive
cd notes
echo {shlex.quote(_NOTES)} > compose.yaml
printf 'local.conf\\narchive/\\n' > .gitignore
echo first | tee app/main.py app/unused.py app/settings.conf app/local.conf app/archive/index
head -c 21M /dev/zero > app/archive/zeros.bin
git init
git add --all
"""
_SECOND_NOTES = """
git rm --force app/unused.py
echo second | tee app/main.py app/settings.conf app/archive/index
"""
_ALBUM = f"""
services:
  web:
    image: {IMAGE}
    command: httpd -f
    stop_signal: SIGKILL
    deploy: {{update_config: {{monitor: 100ms}}}}
    volumes:
      - {{type: bind, source: ./dist, target: /dist, x-files: checkout}}
      - {{type: bind, source: ./photos, target: /photos, x-files: cluster}}
"""
_FIRST_ALBUM = f"""
mkdir -p album/dist album/photos
cd album
echo {shlex.quote(_ALBUM)} > compose.yaml
echo first | tee dist/index.html photos/cover.txt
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
        self._make_notes()
        self._make_album()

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
        return _texts(self._inside("wiki_web", f"find app theme {_PRINT_TEXTS}"))

    def deploy_notes(self, edits: str = "", flags: str = "") -> None:
        """Run a script in the checkout of the notes, and deploy that."""
        self._shell(f"cd notes; {edits}")
        # A large folder is uploaded only if no node has its path, so the client sees the checkout elsewhere.
        self._shell(f"unshare --mount sh -ec 'mount --bind notes /mnt; cd /mnt; swarm-cli up -p notes {flags}'")

    def notes_files(self) -> dict[str, str]:
        """Return the text of each file in the notes' folder, without Raftswarm's own."""
        return _texts(self._inside("notes_web", f"find app {_PRINT_TEXTS}"))

    def notes_set_aside(self) -> dict[str, str]:
        """Return the text of each file that `volume backup --removed` gets back, whichever deploy has set it aside."""
        (volume,) = self._written_volumes("notes")
        self._sample.run(f"volume backup --removed --force {volume} /run/aside.tar.gz")
        found = self._shell(f"cd $(mktemp -d); tar -xf /run/aside.tar.gz; find */ {_PRINT_TEXTS}")
        return {path.partition("/")[2]: text for path, text in _texts(found).items()}

    def notes_list_format(self) -> int:
        """Return the format of the notes' `.raftswarm-sent`."""
        return json.loads(self._inside("notes_web", "cat app/.raftswarm-sent"))["format"]

    def deploy_album(self, edits: str = "") -> None:
        """Run a script in the album's project, and deploy that."""
        self._shell(f"cd album; {edits}")
        self._sample.run(f"up -f {_FOLDER}/album/compose.yaml")

    def album_files(self) -> dict[str, str]:
        """Return the text of each file in both folders, without Raftswarm's own."""
        return _texts(self._inside("album_web", f"find dist photos {_PRINT_TEXTS}"))

    def save_volumes(self) -> None:
        """Keep the projects' volumes with what the node has put next to their files, and with times in nanoseconds."""
        names = "$(docker volume ls -q -f name=^wiki_ -f name=^notes_ -f name=^album_)"
        self._shell(f"docker volume inspect {names} > volumes.json")
        self._shell(f"cd {_VOLUMES}; tar --format=posix -cf {_FOLDER}/volumes.tar wiki_* notes_* album_*")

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
        self._sample.swarm.wait(lambda: bool(self._written_volumes("wiki")), "the report of the writes", 120)
        self.deploy_wiki(_SECOND_RELEASE)
        assert self.wiki_files() == WIKI_FILES, self.wiki_files()
        self._sample.swarm.cli("backups", "run", *self._written_volumes("wiki"))

    def _make_notes(self) -> None:
        self._shell(_FIRST_NOTES)
        self.deploy_notes()
        self._inside("notes_web", "echo by the container > app/settings.conf")
        self._sample.swarm.wait(lambda: bool(self._written_volumes("notes")), "the report of the write", 120)
        self.deploy_notes(_SECOND_NOTES, "--overwrite-files=/app/settings.conf --overwrite-files=/app/archive")
        assert self.notes_files() == NOTES_FILES, self.notes_files()
        assert self.notes_set_aside() == NOTES_SET_ASIDE, self.notes_set_aside()

    def _make_album(self) -> None:
        self._shell(_FIRST_ALBUM)
        self.deploy_album()
        self._inside("album_web", "echo by the container | tee dist/index.html dist/cache.txt photos/new.txt")
        self._sample.swarm.wait(lambda: len(self._written_volumes("album")) == 2, "the report of the writes", 120)
        self.deploy_album("echo second | tee dist/index.html photos/cover.txt")
        assert self.album_files() == ALBUM_FILES, self.album_files()

    def _written_volumes(self, stack: str) -> list[str]:
        return [name for name in self._sample.run("volume ls -q").split() if name.startswith(f"{stack}_")]

    def _inside(self, service: str, script: str) -> str:
        container = f'"$(docker ps -q --filter name=^{service} | head -1)"'
        return self._shell(f"docker exec -w / {container} sh -ec {shlex.quote(script)}")

    def _shell(self, script: str) -> str:
        return self._host.run(["env", "-C", _FOLDER, "sh", "-ec", script]).stdout


def _texts(found: str) -> dict[str, str]:
    return dict(line.split(":", 1) for line in found.splitlines())
