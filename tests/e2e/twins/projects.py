"""A project as its author has it on disk: a plain compose file, and the files that it mounts."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

import yaml

IMAGE = "busybox:local"
LABEL = "twin"
APP = ("sh", "/app.sh")


class Flaw(StrEnum):
    """What is wrong with a release."""

    CRASHES = "crashes"
    CONVERTS = "converts"  # it writes to its volume, and then crashes
    MIGRATION = "migration"


@dataclass(frozen=True)
class Project:
    """The services `db`, `web` and perhaps `migrate`. The last two share their release."""

    web_restart: str = ""
    db_restart: str = ""
    migrate_restart: str = ""
    has_migration: bool = True
    awaits_migration: bool = True
    has_uploads: bool = False
    has_check: bool = False
    release: int = 1
    flaw: Flaw | None = None
    setting: int = 1
    replicas: int = 1
    conf: int = 1
    pages: tuple[int, ...] = (1,)

    @property
    def web_fails(self) -> bool:
        """Whether this release of `web` never serves."""
        return self.awaits_migration if self.flaw is Flaw.MIGRATION else self.flaw is not None

    def restart_of(self, service: str) -> str:
        return {"web": self.web_restart, "db": self.db_restart}[service]

    def mounted_files(self) -> dict[str, str]:
        """Return the line in each file that `web` mounts. Its path is the same in the project and in the container."""
        return {"site.conf": f"conf {self.conf}"} | {f"public/{page}.html": f"page {page}" for page in self.pages}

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
        web["depends_on"] = dict(after_db)
        document: dict[str, Any] = {"name": name, "services": {"db": db, "web": web}, "volumes": {"rows": None}}
        if self.flaw in (Flaw.CRASHES, Flaw.CONVERTS):
            web["environment"]["FAULT"] = str(self.flaw)
        if self.replicas > 1:
            web["scale"] = self.replicas
        if self.has_uploads:
            web["volumes"].append("uploads:/data")
            document["volumes"]["uploads"] = None
        if self.has_migration:
            exit_code = "3" if self.flaw is Flaw.MIGRATION else "0"
            migrate = service(["once", f"migration-{self.release}", exit_code], self.migrate_restart)
            document["services"]["migrate"] = migrate | {"depends_on": after_db}
        if self.awaits_migration:
            web["depends_on"]["migrate"] = {"condition": "service_completed_successfully"}
        return yaml.safe_dump(document, sort_keys=False)
