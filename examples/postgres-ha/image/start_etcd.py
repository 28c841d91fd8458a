"""Starts a member of etcd. One without data founds the cluster, joins it, or takes the place of its former self."""

import os
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

from member import OTHER_SLOTS, SLOT, call, hex_password, wait_to_found_or_join

DATA = Path("/data/etcd")
PEER_URL = f"http://{SLOT}.etcd:2380"
LOGIN = {"name": "root", "password": hex_password("etcd")}
ETCD = [
    "etcd",
    f"--name=etcd{SLOT}",
    f"--initial-advertise-peer-urls={PEER_URL}",
    f"--advertise-client-urls=http://{SLOT}.etcd:2379",
    "--auto-compaction-retention=1h",
    "--log-level=error",
]


def main() -> None:
    options = [f"--data-dir={DATA}", "--listen-peer-urls=http://0.0.0.0:2380"]
    options += ["--listen-client-urls=http://0.0.0.0:2379", "--initial-cluster-state=existing"]
    peers: list[str] = []

    def can_join() -> bool:
        peers[:] = ask_for_a_place()
        return bool(peers)

    if not (DATA / "member/wal").exists():
        if wait_to_found_or_join("etcd", can_join):
            found()
        else:
            options.append(f"--initial-cluster={','.join(peers)}")
    os.execvp("etcd", [*ETCD, *options])


def found() -> None:
    """Make a cluster of one. It asks for a login before anyone else can reach it."""
    draft, url = Path("/data/draft"), "http://127.0.0.1:12379"
    shutil.rmtree(draft, ignore_errors=True)
    token = os.urandom(8).hex()  # members of an earlier cluster must not take this one for theirs
    options = [f"--data-dir={draft}", f"--listen-client-urls={url}", f"--initial-cluster-token={token}"]
    etcd = subprocess.Popen([*ETCD, *options])
    while not is_healthy(url):
        if etcd.poll() is not None:
            sys.exit("etcd did not start.")
        time.sleep(0.2)
    call(f"{url}/v3/auth/user/add", LOGIN)
    call(f"{url}/v3/auth/role/add", {"name": "root"})
    call(f"{url}/v3/auth/user/grant", {"user": "root", "role": "root"})
    call(f"{url}/v3/auth/enable", {})
    etcd.terminate()
    etcd.wait()
    draft.rename(DATA)


def ask_for_a_place() -> list[str]:
    """Return all members as NAME=URL once the cluster expects this one, and nothing until then."""
    for slot in OTHER_SLOTS:
        try:
            return ask_member(f"{slot}.etcd")
        except HTTPError as error:
            print(f"{slot}.etcd does not admit this member yet: {error.read().decode()}", flush=True)
        except OSError:
            continue
    return []


def ask_member(host: str) -> list[str]:
    """Take the next step towards a place. etcd itself refuses one that would cost its quorum."""
    members = call(f"http://{host}:2380/members")
    own = next((member for member in members if PEER_URL in member["peerURLs"]), None)
    started = [member for member in members if member.get("name")]
    if own in started:  # it has forgotten its votes, so it must not return under that id
        change_members(host, "remove", {"ID": str(own["id"])})
    elif own:
        return [f"etcd{SLOT}={PEER_URL}", *(f"{member['name']}={member['peerURLs'][0]}" for member in started)]
    elif len(started) >= SLOT - 1:  # a new cluster grows by one member at a time
        change_members(host, "add", {"peerURLs": [PEER_URL]})
    return []


def change_members(host: str, verb: str, body: dict[str, Any]) -> None:
    token = call(f"http://{host}:2379/v3/auth/authenticate", LOGIN)["token"]
    call(f"http://{host}:2379/v3/cluster/member/{verb}", body, token)


def is_healthy(url: str) -> bool:
    with suppress(OSError):
        return call(f"{url}/health")["health"] == "true"
    return False


if __name__ == "__main__":
    main()
