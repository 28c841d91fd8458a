"""A volume on a real NFS server. It needs a kernel with NFS, so soak_nfs.py runs it."""

import subprocess

import pytest

from testbed.images import catalogue
from testbed.process import wait_until
from testbed.swarm import Swarm

#: The kernel's server, with /srv/export as its root. What mountd would answer is put into the kernel's caches.
SERVE = r"""
mkdir -p /srv/export && mount -t tmpfs tmpfs /srv/export && mount -t nfsd nfsd /proc/fs/nfsd
never=2147483647 root_from_any_port=$((0x2402))
for client in "$@"; do echo "nfsd $client $never nodes" >/proc/net/rpc/auth.unix.ip/channel; done
echo "nodes /srv/export $never $root_from_any_port 65534 65534 0" >/proc/net/rpc/nfsd.export/channel
printf '%s\n' "nodes 1 \\x00000000 $never /srv/export" >/proc/net/rpc/nfsd.fh/channel
echo '-3 +4' >/proc/fs/nfsd/versions
echo 10 >/proc/fs/nfsd/nfsv4gracetime
echo 'tcp 2049' >/proc/fs/nfsd/portlist
echo 2 >/proc/fs/nfsd/threads
"""
WRITE = "echo $NODE >>/media/visits; exec sleep 100000"


@pytest.mark.timeout(3000)
def test_a_task_finds_its_files_on_another_node(testbed):
    subprocess.run(["modprobe", "-a", "nfsd", "nfsv4"], check=True)
    *nodes, server = testbed.up(3, engines=False)
    for node in nodes:
        node.engine.containerd_root.mkdir()  # dockerd would give a containerd of its own only 15 s to start
        node.engine.start()
    catalogue.load(nodes, ["busybox:local"])
    server.run(["sh", "-ec", SERVE, "sh", *(node.address for node in nodes)])
    swarm = Swarm(nodes, managers=1)
    swarm.form()
    swarm.cli("cluster", "update", "--node-down-after", "60s")  # the processor is emulated

    def visits():
        return server.run(["cat", "/srv/export/visits"], check=False).stdout.split()

    options = ("type=nfs", f"o=addr={server.address},rw,nfsvers=4.2", "device=:/")
    swarm.cli("volume", "create", *(f"--opt={option}" for option in options), "media")
    flags = ("--name=writer", "--detach", "--init", "--env=NODE={{.Node.Hostname}}", "--mount=src=media,dst=/media")
    swarm.cli("service", "create", *flags, "busybox:local", "sh", "-c", WRITE)
    wait_until(visits, "the first task's line", 60, period_s=2)
    (first,) = visits()

    swarm.cli("node", "update", "--availability", "drain", first)
    wait_until(lambda: len(visits()) > 1, "the second task's line", 60, period_s=2)
    assert sorted(visits()) == [node.name for node in nodes]

    swarm.cli("service", "rm", "writer")
    swarm.wait(lambda: not any(node.engine.containers() for node in nodes), "the containers to go", 60)
    swarm.cli("volume", "rm", "media")
    assert len(visits()) == 2  # the server's files are not the cluster's to delete
