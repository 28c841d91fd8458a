"""What people install, built by `scripts/package`: docs/start/install.md says how each is used.

page.py          the web page; build_hook.py puts it into every wheel and source archive
environment.py   the wheel, and a virtual environment with it for any processor
deb.py           the Debian package; its scripts are in debian/
image.py         the container image; `entrypoint` and `swarm-cli` are its scripts
manual.py        man pages, from the programs' own help
"""
