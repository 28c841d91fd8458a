"""A container that joins a network while it runs."""

import pytest

pytestmark = pytest.mark.soak


def test_other_nodes_reach_it_also_after_a_restart(swarm, docker):
    here, there = (f"constraint:node=={host.name}" for host in swarm.hosts[:2])
    docker("network", "create", "first")
    docker("network", "create", "--ipv6", "--subnet", "198.19.7.0/24", "--subnet", "fd00:19:7::/64", "later")
    for name, place, network in (("joining", here, "first"), ("peer", there, "later")):
        docker("run", "-d", "--init", "--name", name, "-e", place, "--net", network, "busybox:local", "sleep", "600")

    # With a fixed address, no version of the engine chooses the MAC address that other nodes expect.
    for change in (("network", "connect", "--ip", "198.19.7.50", "later"), ("restart",)):
        docker(*change, "joining")
        for version in ("-4", "-6"):
            ping = f"until ping {version} -c1 -W1 joining; do sleep 0.2; done"
            docker("exec", "peer", "timeout", "30", "sh", "-c", ping)
    docker("rm", "-f", "joining", "peer")
    docker("network", "rm", "first", "later")


def test_it_joins_a_network_that_was_made_again_and_passes_on_its_address(swarm, docker):
    create = ("network", "create", "--subnet", "198.19.8.0/24", "again")
    fixed = ("--ip", "198.19.8.50")

    def container(name, host):
        place = f"constraint:node=={host.name}"
        return "--init", "--name", name, "-e", place, "--net", "again", "busybox:local", "sleep", "600"

    docker(*create)
    docker("run", "-d", *container("old", swarm.hosts[0]))
    docker("network", "disconnect", "again", "old")
    docker("network", "rm", "again")
    docker(*create)
    docker("network", "connect", *fixed, "again", "old")
    docker("run", "-d", *container("peer", swarm.hosts[1]))
    docker("restart", "old")
    assert fixed[1] in docker("exec", "peer", "ping", "-c1", "old")

    docker("create", *fixed, *container("new", swarm.hosts[2]))
    assert "already in use" in docker.attempt("start", "new").stderr
    docker("stop", "old")
    docker("start", "new")
    assert fixed[1] in docker("exec", "peer", "ping", "-c1", "new")
    docker("rm", "-f", "old", "new", "peer")
    docker("network", "rm", "again")
