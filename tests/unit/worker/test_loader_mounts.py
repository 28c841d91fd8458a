"""The container that loads a dump gets no way to the live server."""

import socket

import pytest
from swarm_api.types_pb2 import Mount
from swarm_worker.tasks.scratch import harmless

IN_MEMORY = {"type": "tmpfs", "device": "tmpfs"}


@pytest.mark.parametrize("read_only", [False, True])
@pytest.mark.parametrize("name", [".s.PGSQL.5432", "inner/db"])
def test_a_folder_with_a_socket_is_replaced(tmp_path, monkeypatch, name, read_only):
    (tmp_path / "inner").mkdir()
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(name)
    bind = Mount(source=str(tmp_path), target="/sockets", read_only=read_only)
    volume = Mount(type=Mount.TYPE_VOLUME, source="sockets", target="/sockets", read_only=read_only)
    empty = Mount(type=Mount.TYPE_TMPFS, target="/sockets", read_only=read_only)
    assert harmless(bind) == empty
    assert harmless(volume, str(tmp_path)) == empty


@pytest.mark.parametrize(("target", "options"), [("/var/run/postgresql", {}), ("/sockets", IN_MEMORY)])
def test_so_is_one_in_which_the_server_may_make_its_socket_later(target, options):
    mount = Mount(type=Mount.TYPE_VOLUME, source="sockets", target=target, volume_driver_opts=options)
    assert harmless(mount) == Mount(type=Mount.TYPE_TMPFS, target=target)


def test_other_files_can_be_read(tmp_path):
    (tmp_path / "server.crt").touch()
    mount = Mount(type=Mount.TYPE_VOLUME, source="certificates", target="/certs")
    assert harmless(mount, str(tmp_path)) == Mount(
        type=mount.type, source=mount.source, target="/certs", read_only=True
    )
