"""Random settings of containers, networks and volumes."""

from random import Random

IMAGE = "busybox:local"
LABEL = "story"
MIB = 2**20

_CONFIG = {
    "Env": [["A=1", "B=two words"], ["EMPTY=", "PATH=/bin"], ["T={{.Task.ID}}", "Ü=é"]],
    "Entrypoint": [["env"], [""]],
    "WorkingDir": ["/tmp", "/made"],
    "User": ["1000", "1000:1000"],
    "Hostname": ["box"],
    "Domainname": ["example.test"],
    "Tty": [True],
    "OpenStdin": [True],
    "AttachStdout": [True],
    "StopSignal": ["SIGUSR1", "15"],
    "Volumes": [{"/anonymous": {}}],
    "Healthcheck": [{"Test": ["NONE"]}, {"Test": ["CMD-SHELL", "true"], "Interval": 3600 * 10**9, "Retries": 2}],
    "OfAnotherClient": [True],
}
_POLICIES = [{"Name": "always"}, {"Name": "unless-stopped"}, {"Name": "on-failure", "MaximumRetryCount": 2}]
_HOST_CONFIG = {
    "RestartPolicy": [*_POLICIES, {"Name": "no"}],
    "Memory": [64 * MIB],
    "MemoryReservation": [32 * MIB],
    "CpuShares": [512],
    "CpusetCpus": ["0"],
    "PidsLimit": [100, -1],
    "ShmSize": [32 * MIB],
    "ReadonlyRootfs": [True],
    "CapDrop": [["NET_RAW"], ["CAP_MKNOD", "chown"]],
    "SecurityOpt": [["no-new-privileges"], ["no-new-privileges:true"]],
    "GroupAdd": [["50"]],
    "ExtraHosts": [["db:192.0.2.7"]],
    "DnsSearch": [["example.test"]],
    "DnsOptions": [["ndots:2"]],
    "Tmpfs": [{"/scratch": ""}, {"/scratch": "size=1m,mode=700"}],
    "Ulimits": [[{"Name": "nofile", "Soft": 512, "Hard": 1024}]],
    "Sysctls": [{"net.core.somaxconn": "512"}],
    "OomScoreAdj": [500],
    "LogConfig": [{"Type": "json-file", "Config": {"max-size": "1m"}}, {"Type": "none"}],
}
_PROCESSORS = [{}, {}, {"NanoCpus": 5 * 10**8}, {"CpuPeriod": 50_000, "CpuQuota": 40_000}]
_NETWORK = {
    "Driver": ["bridge"],
    "Attachable": [True],
    "Internal": [True],
    "Scope": ["local"],
    "Options": [{"com.docker.network.driver.mtu": "1400"}, {"com.docker.network.bridge.enable_icc": "true"}],
    "OfAnotherClient": [True],
}
_VOLUME = {
    "Driver": ["local"],
    "DriverOpts": [{"type": "tmpfs", "device": "tmpfs", "o": "size=8m"}],
    "OfAnotherClient": [True],
}
#: Settings that an engine refuses, by the path that creates the object.
INVALID = {
    "containers": [
        {"Image": "absent:local"},
        {"WorkingDir": "relative"},
        {"StopSignal": "SIGNOTHING"},
        {"Env": ["=1"]},
        {"Tty": "yes"},
        {"HostConfig": {"Memory": 1000}},
        {"HostConfig": {"RestartPolicy": {"Name": "sometimes"}}},
        {"HostConfig": {"AutoRemove": True, "RestartPolicy": {"Name": "always"}}},
        {"HostConfig": {"Mounts": [{"Type": "tmpfs", "Target": "relative"}]}},
        {"HostConfig": {"PortBindings": {"80/tcp": [{"HostPort": "70000"}]}}},
    ],
    "networks": [
        {"Name": "host"},
        {"IPAM": {"Config": [{"Subnet": "nonsense"}]}},
        {"IPAM": {"Config": [{"Subnet": "198.19.0.0/33"}]}},
        {"IPAM": {"Config": [{"Subnet": "198.19.0.0/24", "IPRange": "198.19.1.0/25"}]}},
        {"IPAM": {"Config": [{"Subnet": "198.19.0.0/24", "AuxiliaryAddresses": {"a": "198.19.1.1"}}]}},
    ],
    "volumes": [{"Name": "a/b"}, {"DriverOpts": {"colour": "red"}}],
}


def _some(random: Random, choices: dict, share: float) -> dict:
    return {name: random.choice(values) for name, values in choices.items() if random.random() < share}


def container(random: Random, networks: list[str], volumes: list[str], port: int) -> dict:
    """Return a container that sleeps. With an init process its stop signal ends it; without, only a kill does."""
    has_init = random.random() < 0.8
    host = _some(random, _HOST_CONFIG, 0.25) | random.choice(_PROCESSORS) | {"Init": has_init}
    body = _some(random, _CONFIG, 0.25) | {"Image": IMAGE, "Cmd": ["sleep", "3000"], "HostConfig": host}
    body["StopTimeout"] = 60 if has_init else 1
    if networks and random.random() < 0.8:
        host["NetworkMode"] = random.choice(networks)
        body["NetworkingConfig"] = {"EndpointsConfig": {host["NetworkMode"]: endpoint(random)}}
    if random.random() < 0.3:
        body["ExposedPorts"] = {"80/tcp": {}, "53/udp": {}}
        host["PortBindings"] = {"80/tcp": [{"HostIp": random.choice(["", "127.0.0.1"]), "HostPort": str(port)}]}
    if volumes and random.random() < 0.6:
        name = random.choice(volumes)
        mount = {"Type": "volume", "Source": name, "Target": "/data"}
        host |= random.choice([{"Binds": [f"{name}:/data"]}, {"Binds": [f"{name}:/data:ro"]}, {"Mounts": [mount]}])
    return body


def endpoint(random: Random) -> dict:
    return _some(random, {"Aliases": [["web"], ["web", "www"]]}, 0.5)


def update(random: Random, number: int) -> dict:
    """Return a change of limits, which differs from that of any other number."""
    others = {"RestartPolicy": _POLICIES, "PidsLimit": [200]}
    memory = random.choice([{}, {"Memory": 96 * MIB, "MemorySwap": 192 * MIB}])
    return {"CpuShares": 600 + number} | _some(random, others, 0.4) | memory


def network(random: Random, number: int) -> dict:
    """Return a network whose subnets differ from those of any other number."""
    prefix, ipv6 = f"198.18.{number}", f"fd00:18:{number}:"
    body, pools = _some(random, _NETWORK, 0.35), []
    if random.random() < 0.7:
        settings = {
            "Gateway": [f"{prefix}.1", f"{prefix}.254"],
            "IPRange": [f"{prefix}.128/25"],
            "AuxiliaryAddresses": [{"printer": f"{prefix}.200"}],
        }
        pools.append({"Subnet": f"{prefix}.0/24"} | _some(random, settings, 0.5))
    if random.random() < 0.25:
        body["EnableIPv6"] = True
        pools.append({"Subnet": f"{ipv6}:/64"} | _some(random, {"Gateway": [f"{ipv6}:1"]}, 0.5))
    return body | {"IPAM": {"Driver": "default", "Config": pools} | _some(random, {"Options": [{"a": "b"}]}, 0.2)}


def volume(random: Random) -> dict:
    return _some(random, _VOLUME, 0.3)
