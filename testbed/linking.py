"""Lets a program of another release of Debian run here, on that release's libraries."""

from collections.abc import Iterable
from pathlib import Path

from testbed.images.packages import Packages
from testbed.process import run


def link_with_packages(programs: Iterable[Path], packages: Iterable[Path], libraries: Path, scratch: Path) -> None:
    """Unpack the packages' libraries into a new folder, and write its path into the programs that load libraries.

    A wrapper would not do for a program that executes itself again, as runc and HAProxy do.
    """
    libraries.mkdir()
    for package in packages:
        run(["dpkg-deb", "-x", package, scratch / "libraries"])
    for library in (scratch / "libraries" / "usr" / "lib").glob("*/*.so*"):
        library.rename(libraries / library.name)
    loader = next(libraries.glob("ld-linux*.so*"))
    tools = Packages(scratch / "tools")
    patchelf = tools.closure(["patchelf"])["patchelf"]
    tools.fetch(["patchelf"])
    run(["dpkg-deb", "-x", patchelf, scratch / "patchelf"])
    change: list[str | Path] = ["--set-interpreter", loader, "--set-rpath", libraries, "--force-rpath"]
    tool = scratch / "patchelf" / "usr" / "bin" / "patchelf"
    for program in programs:
        is_dynamic = run([tool, "--print-interpreter", program], check=False).returncode == 0
        if is_dynamic:
            run([tool, *change, program])
