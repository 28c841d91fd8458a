"""Reads scripts.yaml, and writes a script's project as it is at a release."""

import json
from dataclasses import dataclass, field
from pathlib import Path

import yaml

RELEASES = (1, 2, 3)
BAD_RELEASE = 3
_HERE = Path(__file__).parent
# The label gives each project a parent image of its own. Docker's classic builder fails if a sibling of the layer that
# it looks up is deleted meanwhile, as by another script.
_DOCKERFILE = "FROM busybox:local\nLABEL project={key}\nCOPY root /\n"


@dataclass(frozen=True)
class Script:
    """An entry of scripts.yaml, whose header explains the fields."""

    name: str
    lines: str
    files: dict[str, dict]
    fault: str
    exit_code: int
    differences: list[str] = field(default_factory=list)
    from_registry: bool = False
    in_ci: bool = False


def read_scripts() -> list[Script]:
    written = yaml.safe_load((_HERE / "scripts.yaml").read_text())["scripts"]
    return [Script(name, **fields) for name, fields in written.items()]


def write_project(folder: Path, script: Script, release: int, *, key: str, witness: str) -> None:
    """Write the files. The application reports under `key` to the PostgreSQL at the address `witness`."""
    fault = script.fault if release == BAD_RELEASE else ""
    files = {name: json.dumps(content) for name, content in script.files.items()}
    files |= {"token.txt": f"token-{release}\n", "site.conf": f"site-{release}\n"}
    files["release.env"] = f"FROM_FILE=file-{release}\n"
    for image, settings in {"app": f"RELEASE={release}\nFAULT={fault}", "base": "RELEASE=0\nFAULT="}.items():
        files[f"{image}/Dockerfile"] = _DOCKERFILE.format(key=key)
        files[f"{image}/root/app/release"] = f"SCRIPT={key}\nWITNESS={witness}\n{settings}\n"
        files[f"{image}/root/usr/bin/app"] = (_HERE / "app.sh").read_text()
    for name, text in files.items():
        file = folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755 if text.startswith("#!") else 0o644)
