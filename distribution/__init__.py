"""What people install, built by `scripts/package`: docs/start/install.md says how each is used.

page.py          the web page; build_hook.py puts it into every wheel and source archive
wheel.py         the wheel
image.py         the container image; `entrypoint` and `swarm-cli` are its scripts

The Debian package is built by swarm_cli.packaging, which every client has.
"""
