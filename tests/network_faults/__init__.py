"""Faults on a real cluster, and a checker that asks its names, virtual IPs and published ports all the while.

    containers.py   what is true: which containers serve, by the kernel and the engines
    probes.py       what clients get: lookups and requests from containers and nodes, 20 times a second
    judge.py        whether the two agree within the bounds (pure)
    kernel.py       whether devices, entries and rules are what the managers' state says
    stage.py        the cluster with all of these at work;  faults.py  what happens to it
    evidence.py     what the soak keeps of a violation

The suite plays the faults once with generous bounds; `scripts/soak network` plays them for long with the real ones.
"""
