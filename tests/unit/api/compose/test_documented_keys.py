"""docs/compose.md says of every key of a service whether it has an effect, as the conversion does."""

import json
import re
from importlib.resources import files
from pathlib import Path
from typing import Any

import yaml
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load

PAGE = Path(__file__).parents[4] / "docs" / "compose.md"
ROW = re.compile(r"^\| ((?:`[a-z_]+` ?)+) \| (.+) \|$", re.MULTILINE)
VALUES: dict[str, Any] = {
    "develop": {"watch": [{"path": ".", "action": "sync", "target": "/x"}]},
    "deploy": {"replicas": 2},
    "annotations": {"a": "b"},
    "attach": False,
    "build": ".",
    "blkio_config": {"weight": 300},
    "cap_add": ["NET_ADMIN"],
    "cap_drop": ["ALL"],
    "cgroup": "host",
    "cgroup_parent": "x",
    "command": "a b",
    "configs": ["c"],
    "container_name": "name",
    "cpu_count": 1,
    "cpu_percent": 50,
    "cpu_shares": 512,
    "cpu_quota": 5000,
    "cpu_period": 10000,
    "cpu_rt_period": 1000,
    "cpu_rt_runtime": 1000,
    "cpus": 1.5,
    "cpuset": "0",
    "credential_spec": {"file": "x"},
    "depends_on": ["db"],
    "device_cgroup_rules": ["c 1:3 mr"],
    "devices": ["/dev/null"],
    "dns": "9.9.9.9",
    "dns_opt": ["x"],
    "dns_search": "a.b",
    "domainname": "a.b",
    "entrypoint": "a",
    "env_file": "e.env",
    "label_file": "e.env",
    "environment": {"A": "b"},
    "expose": [80],
    "extends": {"service": "db"},
    "provider": {"type": "x"},
    "external_links": ["a:b"],
    "extra_hosts": ["a:1.2.3.4"],
    "gpus": "all",
    "group_add": ["5"],
    "healthcheck": {"test": "true"},
    "hostname": "h",
    "image": "y",
    "init": True,
    "ipc": "host",
    "isolation": "default",
    "labels": {"a": "b"},
    "links": ["db:x"],
    "logging": {"driver": "none"},
    "mac_address": "02:00:00:00:00:01",
    "mem_limit": "1g",
    "mem_reservation": "1m",
    "mem_swappiness": 5,
    "memswap_limit": "2g",
    "network_mode": "host",
    "models": ["m"],
    "networks": ["default"],
    "oom_kill_disable": True,
    "oom_score_adj": 5,
    "pid": "host",
    "pids_limit": 5,
    "platform": "linux/amd64",
    "ports": ["80:80"],
    "post_start": [{"command": "x"}],
    "pre_stop": [{"command": "x"}],
    "privileged": True,
    "profiles": ["p"],
    "pull_policy": "always",
    "pull_refresh_after": "1h",
    "read_only": True,
    "restart": "always",
    "runtime": "runc",
    "scale": 2,
    "security_opt": ["no-new-privileges:true"],
    "shm_size": "1m",
    "secrets": ["s"],
    "sysctls": {"a": 1},
    "stdin_open": True,
    "stop_grace_period": "1s",
    "stop_signal": "SIGINT",
    "storage_opt": {"size": "1G"},
    "tmpfs": "/x",
    "tty": True,
    "ulimits": {"nofile": 5},
    "use_api_socket": True,
    "user": "a",
    "uts": "host",
    "userns_mode": "host",
    "volumes": ["v:/v"],
    "volumes_from": ["db"],
    "working_dir": "/x",
}


def has_effect(key: str, folder: Path) -> bool:
    file = {
        "services": {"web": {"image": "x", key: VALUES[key]}, "db": {"image": "y", "volumes": ["/data"]}},
        "volumes": {"v": None},
        "configs": {"c": {"content": "x"}},
        "secrets": {"s": {"environment": "S"}},
        "models": {"m": {"model": "x"}},
    }
    (folder / "compose.yaml").write_text(yaml.safe_dump(file))
    (folder / "e.env").write_text("A=b")
    project = load([str(folder / "compose.yaml")], name="s", environ={"S": "x"}, profiles=["*"])
    pattern = re.compile(rf"services\.web\.{key}(\[0\])? (has no effect|is not supported yet)")
    return not any(pattern.search(warning) for warning in convert(project, "s").warnings)


def test_every_key_is_described_as_it_is(tmp_path: Path) -> None:
    schema = json.loads(files("swarm_api.compose").joinpath("schema.json").read_text())
    described = {key: text for keys, text in ROW.findall(PAGE.read_text()) for key in re.findall("[a-z_]+", keys)}
    assert set(described) == set(schema["definitions"]["service"]["properties"])
    for key, text in described.items():
        assert text.startswith("no effect") != has_effect(key, tmp_path), key
