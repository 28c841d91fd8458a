"""What an operator sets for the daemon: the command line, on top of the configuration file."""

import argparse
from collections.abc import Sequence
from dataclasses import dataclass

from swarm_api.daemon_settings import LOG_FORMATS, LOG_LEVELS, DaemonSettings, SettingsError, load_settings
from swarm_api.defaults import CONFIG_FILE, RUN_DIR, STATE_DIR
from swarm_api.metrics.endpoint import Endpoint, EndpointError, endpoint_at
from swarm_api.syntax.quantities import parse_duration_ns, parse_size

from swarm_worker.errors import ConfigError

DOCKER_HOST = "unix:///var/run/docker.sock"
_QUANTITIES = {"transfer_rate": parse_size, "unused_images_age": parse_duration_ns, "unused_images_size": parse_size}

_DESCRIPTION = """\
The daemon of a Raftswarm node. It runs on every machine of the cluster, runs the tasks that the leading manager
assigns on this machine's Docker engine, and keeps swarm-manager running on a manager node.

'swarm-cli init' (on the first machine) and 'swarm-cli join' (on all others) make a machine a node, and start this
daemon if it does not run yet. To start it by hand:

    swarm-worker                                  in the foreground, with the settings of the configuration file
    swarm-worker --state-dir /srv/swarm --run-dir /run/swarm2
                                                  a second node on this machine, with its own data and sockets

SIGTERM stops the daemon and its manager. Containers keep running; the daemon adopts them when it starts again."""

_EPILOG = f"""\
Settings are read from {CONFIG_FILE} as well (TOML; flags win):

    state_dir = "{STATE_DIR}"
    run_dir = "{RUN_DIR}"
    log_level = "info"
    [worker]
    docker_host = "{DOCKER_HOST}"
    metrics_address = "127.0.0.1:9377"

Files: <state-dir>/node (identity), <state-dir>/worker (last assignments), <state-dir>/log (the manager's log),
<run-dir>/node.sock (for swarm-cli), <run-dir>/worker.pid. The user must be root."""


@dataclass(frozen=True, slots=True)
class Config(DaemonSettings):
    """The shared settings, and those of `[worker]`."""

    docker_host: str = DOCKER_HOST
    metrics_address: str = ""
    floating_address_hook: str = ""
    transfer_rate: str = "0"
    unused_images_age: str = "7d"
    unused_images_size: str = "10g"
    image_names_from: str = "nodes"
    registry_copies: str = "on"

    @property
    def unused_images_age_s(self) -> float:
        """For how long an image that nothing needs is kept."""
        return parse_duration_ns(self.unused_images_age) / 1e9

    @property
    def unused_images_bytes(self) -> int:
        """How much such images may take together."""
        return parse_size(self.unused_images_size)

    @property
    def transfer_bytes_per_s(self) -> int:
        """How fast this node may send images and volumes; 0: as fast as it can."""
        return parse_size(self.transfer_rate)


def parse(arguments: Sequence[str]) -> Config:
    """The settings from command line and file. ConfigError says what is wrong; --help and bad flags exit."""
    try:
        config = load_settings(Config, "worker", vars(_parser().parse_args(arguments)))
    except SettingsError as error:
        raise ConfigError(f"{error}.") from error
    if "://" not in config.docker_host:
        raise ConfigError(f"docker_host must be an address like {DOCKER_HOST}, not {config.docker_host!r}.")
    if config.image_names_from not in ("nodes", "managers"):
        raise ConfigError(f"image_names_from must be nodes or managers, not {config.image_names_from!r}.")
    if config.registry_copies not in ("on", "off"):
        raise ConfigError(f"registry_copies must be on or off, not {config.registry_copies!r}.")
    if config.floating_address_hook and not config.floating_address_hook.startswith("/"):
        raise ConfigError(f"floating_address_hook must be an absolute path, not {config.floating_address_hook!r}.")
    for name, read in _QUANTITIES.items():
        try:
            read(getattr(config, name))
        except ValueError as error:
            raise ConfigError(f"{name}: {error}") from error
    metrics_endpoint(config)
    return config


def metrics_endpoint(config: Config) -> Endpoint | None:
    """Where to serve metrics; None: nowhere. ConfigError when the settings would not keep them from strangers."""
    try:
        return endpoint_at(config.metrics_address, config.metrics_token_file) if config.metrics_address else None
    except EndpointError as error:
        raise ConfigError(f"{error}.") from error


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="swarm-worker",
        description=_DESCRIPTION,
        epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--config", dest="config_file", metavar="FILE", help=f"TOML file (default: {CONFIG_FILE})")
    parser.add_argument("--state-dir", metavar="DIR", help=f"identity and data (default: {STATE_DIR})")
    parser.add_argument("--run-dir", metavar="DIR", help=f"sockets, pid file, secrets in memory (default: {RUN_DIR})")
    parser.add_argument("--docker-host", metavar="ADDRESS", help=f"the Docker engine (default: {DOCKER_HOST})")
    parser.add_argument("--metrics-address", metavar="IP:PORT", help="address for Prometheus metrics (default: off)")
    parser.add_argument(
        "--metrics-token-file", metavar="FILE", help="token that readers must send; required except on 127.0.0.1"
    )
    parser.add_argument("--log-level", choices=LOG_LEVELS, help="minimum log level (default: info)")
    parser.add_argument("--log-format", choices=LOG_FORMATS, help="auto: console on a terminal, else JSON lines")
    return parser
