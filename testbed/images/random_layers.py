"""Images that only one host has, and that cannot be compressed."""

import io
import os
import tarfile
import tempfile

from testbed.host import Host


def make_image(host: Host, name: str, *sizes_mb: int, base: str = "busybox:local") -> None:
    """Give one host an image with a new layer of each size. /name has its name and the host's."""
    for size_mb in sizes_mb:
        container = host.run(["docker", "create", base, "sleep", "3600"]).stdout.strip()
        files = {"name": f"{name} of {host.name}".encode()}
        files |= {f"{container[:8]}-{number}": os.urandom(10**6) for number in range(size_mb)}
        with tempfile.NamedTemporaryFile(dir=host.folder) as file:
            with tarfile.open(file.name, "w") as archive:
                for path, data in files.items():
                    header = tarfile.TarInfo(path)
                    header.size = len(data)
                    archive.addfile(header, io.BytesIO(data))
            host.run(["sh", "-c", f"docker cp - {container}:/ < {file.name}"])
        host.run(["sh", "-c", f"docker commit {container} {name} && docker rm {container}"])
        base = name
