"""Real hosts on one machine, for tests, benchmarks and the demo.

    layout.py   names, addresses and folders       switch.py   the network that joins the hosts
    host.py     one host: power, processes         engine.py   its Docker engine
    cgroup.py   what its processes are held by     faults.py   network and disk faults
    cluster.py  the testbed as a whole             images/     images made from Debian's packages
    machine.py  a host with systemd and sshd       roots.py    the fresh Debian that it boots
    releases.py other versions of Raftswarm        artifacts.py what scripts/package builds
    apt.py      packages of any Debian release     kernels.py  its kernel, in a virtual machine
    swarm.py    a cluster on the hosts             fork_server.py  fast starts of programs
    cli.py      scripts/testbed                    engine_versions.py  its Docker
    site.py     a cluster's web page               forward.py  a host's port on this machine's loopback
    browser.py  Chromium                           outside.py  a name server and an ACME CA
    echo.py     an application behind routes       visitor.py  its clients
    locked_environment.py  the Python of daemons and clients, with only the libraries of requirements.lock

Standard library only, except for browser.py, so that it runs before anything is installed.
"""
