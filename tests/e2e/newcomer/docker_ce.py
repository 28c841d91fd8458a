"""Stand-ins for Docker's own packages: Debian's programs, under Docker's names and with its paths and conflicts."""

import shutil

from testbed import engine_versions, requirements
from testbed.process import run

RELATIONS = {
    "docker-ce": "Depends: containerd.io, docker-ce-cli\nConflicts: docker.io",
    "docker-ce-cli": "Conflicts: docker.io, docker-cli",
    "containerd.io": "Provides: containerd, runc\nConflicts: containerd, runc\nReplaces: containerd, runc",
}
_PROGRAMS = {
    "docker-ce": ("dockerd", "docker-proxy"),
    "docker-ce-cli": ("docker",),
    "containerd.io": ("containerd", "containerd-shim-runc-v2", "runc"),
}


def build_package(tree, relations, version="5:26.1.5"):
    """Make a package of a folder, with the folder's name, and return its file."""
    (tree / "DEBIAN").mkdir(parents=True)
    fields = f"Package: {tree.name}\nVersion: {version}\nArchitecture: all\nMaintainer: none\nDescription: stand-in"
    (tree / "DEBIAN/control").write_text(f"{fields}\n{relations}\n")
    file = tree.with_name(f"{tree.name}.deb")
    run(["dpkg-deb", "-Znone", "--build", tree, file])
    shutil.rmtree(tree)
    return file


def build_working_packages(folder):
    """Put the three packages into a folder."""
    engine = engine_versions.fetch("26")
    for package, programs in _PROGRAMS.items():
        (folder / package / "usr/bin").mkdir(parents=True)
        for program in programs:
            shutil.copy(engine / program, folder / package / "usr/bin")
    run(["install", "-D", requirements.find("docker-init"), folder / "docker-ce/usr/libexec/docker/docker-init"])
    libraries = engine.with_name("lib")  # runc names this folder
    shutil.copytree(libraries, f"{folder}/containerd.io{libraries}", symlinks=True)
    for package, relations in RELATIONS.items():
        build_package(folder / package, relations)
