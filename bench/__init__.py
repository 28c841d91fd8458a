"""Measurements of Raftswarm against its peer, Docker Swarm, or against a floor, in the same run on the same hosts.

    scripts/bench               all of them          scripts/bench failover create      some

docs/reference/performance.md has the main figures.  The benchmarks share:

    figures.py     what was measured, its aim, and how it is printed
    side.py        what the two orchestrators have in common for a benchmark
    raftswarm.py docker_swarm.py      the two sides
    arena.py       five hosts of the testbed with both sides on them
    containers.py  the ground truth: containers, as the engines themselves tell

Absolute times depend on the machine; compare the ratios, and medians only.
"""
