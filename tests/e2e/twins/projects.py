"""A project as its author has it on disk: a plain compose file, and the files that it mounts."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

import yaml

IMAGE = "busybox:local"
LABEL = "twin"
APP = ("sh", "/app.sh")
#: What containers may write. The cluster treats the first as data from the start, and the others once they are written.
EMPTY_MOUNTS = ("/data", "/pictures")
FILLED_MOUNTS = ("/notes", "/state.txt")


class Flaw(StrEnum):
    """What is wrong with a release."""

    CRASHES = "crashes"
    CONVERTS = "converts"  # it writes to its volume, and then crashes
    MIGRATION = "migration"


class Owner(StrEnum):
    """The values of `x-files`."""

    CHECKOUT = "checkout"
    CLUSTER = "cluster"


@dataclass(frozen=True)
class Project:
    """The services `db` and `web`, and perhaps `migrate`, `worker` and `tool`. `migrate` has the release of `web`."""

    web_restart: str = ""
    db_restart: str = ""
    migrate_restart: str = ""
    has_migration: bool = True
    awaits_migration: bool = True
    has_uploads: bool = False  #: a named volume of `web`
    has_worker: bool = False  #: a second server on that volume
    has_pictures: bool = False  #: an empty folder that `web` writes
    has_notes: bool = False  #: a folder with files that `web` writes
    has_state: bool = False  #: a single file that `web` writes
    has_tool: bool = False  #: a service only for `run`, which writes to ./dumps
    has_old_dump: bool = False  #: ./dumps does not begin empty
    has_check: bool = False
    release: int = 1
    flaw: Flaw | None = None
    setting: int = 1
    replicas: int | None = None
    conf: int = 1
    pages: tuple[int, ...] = (1,)
    notes: tuple[int, ...] = (1, 2)
    index: int = 1  #: the version of a note that only the checkout changes
    draft: str = "first"  #: the text of a note that containers change too
    notes_owner: Owner | None = None

    @property
    def web_fails(self) -> bool:
        """Whether this release of `web` never serves."""
        return self.awaits_migration if self.flaw is Flaw.MIGRATION else self.flaw is not None

    def restart_of(self, service: str) -> str:
        return {"web": self.web_restart, "worker": self.web_restart, "db": self.db_restart}[service]

    def mounted_files(self) -> dict[str, str]:
        """Return the line in each file that `web` mounts. Its path is the same in the project and in the container."""
        files = {"site.conf": f"conf {self.conf}"} | {f"public/{page}.html": f"page {page}" for page in self.pages}
        if self.has_notes:
            files |= {f"notes/{note}.txt": f"note {note}" for note in self.notes}
            files |= {"notes/index.txt": f"index {self.index}", "notes/draft.txt": self.draft}
        if self.has_state:
            files["state.txt"] = "first"
        return files

    def files(self, name: str, recorder: str) -> dict[str, str]:
        """Return the text of each file that the author writes."""
        files = {path: f"{line}\n" for path, line in self.mounted_files().items()}
        if self.has_old_dump:
            files["dumps/old"] = "old\n"
        return files | {"compose.yaml": self.compose_file(name, recorder)}

    def compose_file(self, name: str, recorder: str) -> str:
        def service(command: list[str], restart: str, *volumes: str, **environment: object) -> dict[str, Any]:
            return {
                "image": IMAGE,
                "pull_policy": "never",
                "command": [*APP, *command],
                "labels": {LABEL: name},
                "environment": {"RECORDER": recorder, **environment},
                "volumes": ["./app.sh:/app.sh:ro", *volumes],
            } | ({"restart": restart} if restart else {})

        after_db = {"db": {"condition": "service_healthy" if self.has_check else "service_started"}}
        db = service(["serve", "db"], self.db_restart, "rows:/data", RELEASE=1)
        if self.has_check:
            db["healthcheck"] = {"test": "wget -qO- http://127.0.0.1/", "interval": "3s"}
        mounts = ["./site.conf:/site.conf:ro", "./public:/public:ro"]
        web = service(["serve", "web"], self.web_restart, *mounts, RELEASE=self.release, SETTING=self.setting)
        web["volumes"] += self._writable_mounts()
        web["depends_on"] = dict(after_db)
        document: dict[str, Any] = {"name": name, "services": {"db": db, "web": web}, "volumes": {"rows": None}}
        if self.flaw in (Flaw.CRASHES, Flaw.CONVERTS):
            web["environment"]["FAULT"] = str(self.flaw)
        if self.replicas:
            web["scale"] = self.replicas
        if self.has_uploads:
            document["volumes"]["uploads"] = None
        if self.has_worker:
            document["services"]["worker"] = service(["serve", "worker"], self.web_restart, "uploads:/data", RELEASE=1)
        if self.has_tool:
            document["services"]["tool"] = service(["once", "tool", "0"], "", "./dumps:/dumps") | {
                "profiles": ["tools"]
            }
        if self.has_migration:
            exit_code = "3" if self.flaw is Flaw.MIGRATION else "0"
            migrate = service(["once", f"migration-{self.release}", exit_code], self.migrate_restart)
            document["services"]["migrate"] = migrate | {"depends_on": after_db}
        if self.awaits_migration:
            web["depends_on"]["migrate"] = {"condition": "service_completed_successfully"}
        return yaml.safe_dump(document, sort_keys=False)

    def _writable_mounts(self) -> list[object]:
        notes: object = "./notes:/notes"
        if self.notes_owner:
            notes = {"type": "bind", "source": "./notes", "target": "/notes", "x-files": str(self.notes_owner)}
        mounts = (
            (self.has_uploads, "uploads:/data"),
            (self.has_pictures, "./pictures:/pictures"),
            (self.has_notes, notes),
            (self.has_state, "./state.txt:/state.txt"),
        )
        return [mount for is_wanted, mount in mounts if is_wanted]
