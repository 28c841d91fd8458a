"""Builds the Debian package from an installation, for `cluster up` and for `scripts/package`.

It needs neither root nor Debian's tools, so that any client can do it.

installation.py  the files that go into a package
environment.py   a virtual environment with them and their dependencies, for any processor
deb.py           the package; its scripts are in debian/
archive.py       the format of its file
manual.py        man pages, from the programs' own help
cache.py         the packages that this client has built of itself
programs.py      runs uv and Python
"""
