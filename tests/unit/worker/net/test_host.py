"""What the machine uses for itself, as the kernel's tables in /proc have it."""

from pathlib import Path

import pytest
from swarm_worker.net.kernel.host import LastingPorts, listening_ports, routed_subnets

TCP = """\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0 0 10 0
   1: 00000000:0016 0200007F:C000 03 00000000:00000000 00:00000000 00000000     0        0 2 1 0 100 0 0 10 0
   2: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 2 1 0 100 0 0 10 0
   3: 0100007F:1F91 0200007F:C000 01 00000000:00000000 00:00000000 00000000     0        0 2 1 0 100 0 0 10 0
"""
TCP6 = """\
  sl  local_address                         remote_address                        st tx_queue rx_queue
   0: 00000000000000000000000000000000:01BB 00000000000000000000000000000000:0000 0A 00000000:00000000
"""
UDP = """\
   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops
 1200: 0100007F:A001 0200007F:0035 01 00000000:00000000 00:00000000 00000000     0        0 1 2 0 0
 1234: 00000000:CA6C 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 1 2 0 0
"""
ROUTES = """\
Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
eth0	00000000	0100000A	0003	0	0	0	00000000	0	0	0
eth0	0000000A	00000000	0001	0	0	0	00FFFFFF	0	0	0
eth0	0000000A	0100000A	0003	0	0	0	000000FF	0	0	0
eth0	000010AC	0100000A	0003	0	0	0	0000FFFF	0	0	0
docker0	000011AC	00000000	0001	0	0	0	0000FFFF	0	0	0
*	0000630A	00000000	0201	0	0	0	00FFFFFF	0	0	0
tun0	00000080	00000000	0001	0	0	0	00000080	0	0	0
sw-abcdefghij	0001800A	00000000	0001	0	0	0	00FFFFFF	0	0	0
"""


def test_ports_that_programs_listen_on_are_found(tmp_path: Path) -> None:
    (tmp_path / "tcp").write_text(TCP)
    (tmp_path / "tcp6").write_text(TCP6)
    (tmp_path / "udp").write_text(UDP)
    assert listening_ports(tmp_path) == {("tcp", 8080), ("tcp", 80), ("tcp", 443), ("udp", 51820)}


def test_a_port_that_is_open_for_a_moment_is_left_out() -> None:
    ports = LastingPorts()
    ssh, query = ("tcp", 22), ("udp", 40000)
    assert ports.update({ssh}) == {ssh}
    assert ports.update({ssh, query}) == {ssh}
    assert ports.update({ssh}) == {ssh}


@pytest.mark.skipif("sys.byteorder != 'little'")
def test_routes_are_the_subnets_of_the_machine_without_the_clusters(tmp_path: Path) -> None:
    (tmp_path / "route").write_text(ROUTES)
    assert routed_subnets(tmp_path) == ["10.0.0.0/24", "172.16.0.0/16", "172.17.0.0/16"]
