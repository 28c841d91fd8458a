"""Print recorded.txt again, with what docker compose deletes: `record.py PATH-OF-DOCKER-COMPOSE`.

Run it on a host of the testbed.  Each line has commands, the services that they remove, and the volumes that they
delete.  A volume or a folder goes by its path in the container.
"""

import json
import shutil
import subprocess
import sys
import tempfile
from contextlib import chdir
from pathlib import Path

HERE = Path(__file__).resolve().parent


def run(*command: str, check: bool = True) -> str:
    return subprocess.run(command, check=check, capture_output=True, text=True).stdout


def containers(field: str) -> set[str]:
    return set(run("docker", "ps", "-a", "-f", "label=com.docker.compose.project=shop", "--format", field).split())


def deleted_by(compose: str, commands: str) -> tuple[set[str], set[str]]:
    service_name = '{{.Label "com.docker.compose.service"}}'
    run(compose, "-p", "shop", "-f", "deployed.yaml", "--profile", "tools", "create")
    services, inspected = containers(service_name), json.loads(run("docker", "inspect", *containers("{{.ID}}")))
    folders = {mount["Destination"][1:]: Path(mount["Source"]) for found in inspected for mount in found["Mounts"]}
    for command in commands.split(";"):
        run(compose, *command.split(), check=False)
    return services - containers(service_name), {name for name, folder in folders.items() if not folder.exists()}


def main(compose: str) -> None:
    print(f"# {run(compose, 'version').strip()}: commands | services removed | volumes deleted")
    run("docker", "volume", "create", "outside")
    with tempfile.TemporaryDirectory() as folder, chdir(shutil.copytree(HERE, f"{folder}/shop")):
        Path("folder").mkdir()
        for line in Path("recorded.txt").read_text().splitlines():
            if not line.startswith("#"):
                commands = line.partition("|")[0].strip()
                columns = (" ".join(sorted(names)) or "-" for names in deleted_by(compose, commands))
                print("{:48}| {:32}| {}".format(commands, *columns), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
