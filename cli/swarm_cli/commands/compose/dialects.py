"""The flags and commands of docker compose that are none of ours."""

from swarm_cli.flags.dialects import Dialect

_FROM_CONFIG = "take it from the output of 'swarm-cli compose config --format json'"
_NAME_THEM = "name those services too"
_IN_FILE = "put that into the compose file, or into a second one that you add with -f"
_FORWARD = "start it with -d, and reach it with 'swarm-cli port-forward'"
_NO_WATCH = "run 'swarm-cli compose up -d --build' after a change"

DIALECTS = {
    "": Dialect(
        "--ansi= --no-ansi --progress= --parallel= --compatibility",
        {
            "--dry-run": "'swarm-cli compose up --dry-run' shows what a deploy would change",
            "--all-resources": "create what no service uses with 'swarm-cli network create' or 'volume create'",
        },
    ),
    "up": Dialect(
        "--no-color --quiet-pull --quiet-build --menu --yes -y",
        {
            "--no-recreate": "'up -d' replaces only what has changed, without a gap; 'compose scale' adds replicas",
            "--no-start": "'swarm-cli compose pull' and 'build' prepare the images, and 'up -d' starts them",
            "--always-recreate-deps": "use --force-recreate without names of services",
            "--renew-anon-volumes -V": "'swarm-cli compose down -v SERVICE' deletes the volumes of a service",
            "--watch -w": _NO_WATCH,
        },
    ),
    "run": Dialect(
        "--quiet-pull --quiet-build",
        {
            "--service-ports -P --publish -p --use-aliases": _FORWARD,
            "--volume -v": f"{_IN_FILE}; a file also passes through standard input and output",
            "--cap-add --cap-drop --label -l --env-from-file": _IN_FILE,
            "--name": "-d prints the id of the task, which 'swarm-cli exec' and 'logs' take",
        },
        {"--no-TTY": "--no-tty"},
    ),
    "exec": Dialect(renamed={"--no-TTY": "--no-tty"}),
    "attach": Dialect(refused={"--detach-keys --sig-proxy": "Ctrl-C detaches, or Ctrl-P Ctrl-Q from a terminal"}),
    "cp": Dialect(refused={"--all": "a copy reaches all replicas; name the task of a 'run' in 'swarm-cli cp'"}),
    "logs": Dialect("--no-color", renamed={"--no-log-prefix": "--no-prefix"}),
    "restart": Dialect(refused={"--no-deps": "remove 'restart: true' from the depends_on of the other services"}),
    "scale": Dialect("--no-deps"),
    "kill": Dialect(refused={"--remove-orphans": "'swarm-cli compose down --remove-orphans' removes them"}),
    "stats": Dialect("--no-trunc", {"--all -a": "a task that does not run uses nothing; leave it out"}),
    "images": Dialect(refused={"--quiet -q": "'--format json' has the digests"}),
    "build": Dialect(
        "--progress= --parallel --compress --force-rm",
        {
            "--with-dependencies": _NAME_THEM,
            "--builder": "--node chooses the node that builds, and --local this machine's Docker",
            "--check --print --provenance --sbom --memory -m": "build with Docker itself, and push the image",
        },
    ),
    "pull": Dialect(
        "--parallel --no-parallel", {"--include-deps": _NAME_THEM, "--policy": "'up' pulls what is missing by itself"}
    ),
    "push": Dialect("--quiet -q", {"--include-deps": _NAME_THEM, "--ignore-push-failures": "add '|| true'"}),
    "config": Dialect(
        refused={
            "--output -o": "redirect the output with '> FILE'",
            "--environment --hash --images --models --networks --profiles --variables": _FROM_CONFIG,
            "--lock-image-digests --resolve-image-digests": "a deploy pins them; see 'swarm-cli compose images'",
            "--no-consistency --no-env-resolution --no-interpolate --no-normalize --no-path-resolution": (
                "the output is always checked and resolved; leave it out"
            ),
        },
        other_names="convert",
    ),
    "version": Dialect(renamed={"-f": "--format"}),
}
#: Commands, with what to do instead.
OTHER_COMMANDS = {
    "create": "'swarm-cli compose pull' and 'build' prepare the images, and 'up -d' starts them",
    "wait": "'swarm-cli compose up --exit-code-from SERVICE' and 'run' wait for the end of a service",
    "volumes": "'swarm-cli volume ls' lists the volumes",
    "export": "'swarm-cli compose cp SERVICE:/ -' writes a container's files as an archive",
    "commit": "make the image with 'swarm-cli compose build'",
    "watch": _NO_WATCH,
    "publish": "publish the file with docker compose itself",
    "bridge": "the cluster runs the compose file as it is, with 'swarm-cli compose up -d'",
}
