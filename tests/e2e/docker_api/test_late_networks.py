"""A container that joins a network while it runs."""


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
