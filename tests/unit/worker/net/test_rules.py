"""The text that nft is given. (That the kernel takes it, and changes lead to the same: tests/integration/net.)"""

from __future__ import annotations

from pathlib import Path

import pytest
from swarm_worker.net.families import IPV4
from swarm_worker.net.firewall import forwarding, guard, ingress, virtual_ips
from swarm_worker.net.firewall.nftables import Targets
from swarm_worker.net.firewall.port_rules import Sender, Senders
from swarm_worker.net.kernel import commands

from tests.unit.worker.net.assignments import NODE_ADDRESS, OTHER, endpoint, gateway, network, plan, port, service

RED = (network("red", 1), service("red", "web", "10.128.1.100"), service("red", "idle", "10.128.1.101"))
WEB1 = endpoint("red", "web", 1, "10.128.1.11")
WEB2 = endpoint("red", "web", 2, "10.128.1.12", OTHER)

VIP_TABLE = """\
table ip sw_vip
delete table ip sw_vip
table ip sw_vip {
  set addresses { type ipv4_addr; elements = { 10.128.1.100, 10.128.1.101 }; }
  map hairpins { type ipv4_addr . ipv4_addr : ipv4_addr; elements = { 10.128.1.11 . 10.128.1.11 : 10.128.1.1 }; }
  chain vip_10_128_1_100 { dnat to numgen inc mod 2 map { 0 : 10.128.1.11, 1 : 10.128.1.12 }; }
  map services { type ifname . ipv4_addr : verdict; elements = { "sw-red" . 10.128.1.100 : jump vip_10_128_1_100 }; }
  chain prerouting {
    type nat hook prerouting priority -110;
    iifname . ip daddr vmap @services
  }
  chain prerouting_again {
    type nat hook prerouting priority -109;
    iifname . ip daddr vmap @services
  }
  chain postrouting {
    type nat hook postrouting priority 90;
    ct status dnat snat ip to ip saddr . ip daddr map @hairpins
  }
  chain postrouting_again {
    type nat hook postrouting priority 91;
    ct status dnat snat ip to ip saddr . ip daddr map @hairpins
  }
  chain input {
    type filter hook input priority -10;
    ip daddr @addresses meta l4proto tcp reject with tcp reset
    ip daddr @addresses reject
  }
}
"""

INGRESS_TABLE = """\
table ip sw_ing
delete table ip sw_ing
table ip sw_ing {
  set overlays { type ipv4_addr; flags interval; elements = { 10.128.2.0/24 }; }
  set without_return_path { type ipv4_addr; }
  chain port_tcp_8080 { ct mark set 0x7377; meta l4proto tcp dnat ip to numgen inc mod 1 map { 0 : 10.128.2.11 . 80 }; }
  map ports { type inet_proto . inet_service : verdict; elements = { tcp . 8080 : goto port_tcp_8080 }; }
  chain select {
    ip daddr != @overlays meta l4proto . th dport vmap @ports
  }
  chain prerouting {
    type nat hook prerouting priority -105;
    ip daddr != 127.0.0.0/8 fib daddr type local jump select
  }
  chain prerouting_again {
    type nat hook prerouting priority -104;
    ip daddr != 127.0.0.0/8 fib daddr type local jump select
  }
  chain output {
    type nat hook output priority -105;
    fib daddr type local jump select
  }
  chain output_again {
    type nat hook output priority -104;
    fib daddr type local jump select
  }
  chain postrouting {
    type nat hook postrouting priority 90;
    ct mark 0x7377 ct status dnat masquerade
    ct mark 0x17377 ct status dnat ip saddr 127.0.0.0/8 masquerade
    ct mark 0x17377 ct status dnat ip saddr @overlays masquerade
    ct mark 0x17377 ct status dnat ip daddr @without_return_path masquerade
    ct mark 0x17377 ct status dnat fib saddr type local snat to ip saddr
  }
  chain postrouting_again {
    type nat hook postrouting priority 91;
    ct mark 0x7377 ct status dnat masquerade
    ct mark 0x17377 ct status dnat ip saddr 127.0.0.0/8 masquerade
    ct mark 0x17377 ct status dnat ip saddr @overlays masquerade
    ct mark 0x17377 ct status dnat ip daddr @without_return_path masquerade
    ct mark 0x17377 ct status dnat fib saddr type local snat to ip saddr
  }
}
"""


def test_the_table_of_virtual_addresses() -> None:
    assert virtual_ips.virtual_ips(plan(*RED, WEB1, WEB2)).full() == VIP_TABLE


def test_a_change_touches_one_service_only() -> None:
    both = virtual_ips.virtual_ips(plan(*RED, WEB1, WEB2))
    one = virtual_ips.virtual_ips(plan(*RED, WEB2))
    none = virtual_ips.virtual_ips(plan(*RED))
    assert both.change(both) == ""
    assert one.change(both).splitlines() == [
        "delete element ip sw_vip hairpins { 10.128.1.11 . 10.128.1.11 }",
        "flush chain ip sw_vip vip_10_128_1_100",
        "add rule ip sw_vip vip_10_128_1_100 dnat to numgen inc mod 1 map { 0 : 10.128.1.12 }",
    ]
    assert none.change(one).splitlines() == [
        'delete element ip sw_vip services { "sw-red" . 10.128.1.100 }',
        "flush chain ip sw_vip vip_10_128_1_100",
        "delete chain ip sw_vip vip_10_128_1_100",
    ]
    assert one.change(none).splitlines() == [
        "add chain ip sw_vip vip_10_128_1_100",
        "add rule ip sw_vip vip_10_128_1_100 dnat to numgen inc mod 1 map { 0 : 10.128.1.12 }",
        'add element ip sw_vip services { "sw-red" . 10.128.1.100 : jump vip_10_128_1_100 }',
    ]


def test_a_client_that_reaches_itself_keeps_its_source_translation_while_it_drains() -> None:
    draining = endpoint("red", "web", 1, "10.128.1.11", serving=False)
    assert virtual_ips.virtual_ips(plan(*RED, draining, WEB2)).hairpins == {"10.128.1.11": "10.128.1.1"}


def test_the_table_of_published_ports() -> None:
    made = plan(
        network("ing", 2, ingress=True),
        endpoint("ing", "web", 1, "10.128.2.11"),
        port("ing", "web", 8080, 80),
        port("ing", "nobody", 8081, 80),
    )
    assert ingress.ports(made).full() == INGRESS_TABLE


def test_a_port_opens_and_closes_by_itself() -> None:
    base = (network("ing", 2, ingress=True), port("ing", "web", 53, 5353, "UDP"))
    closed = ingress.ports(plan(*base))
    opened = ingress.ports(plan(*base, endpoint("ing", "web", 1, "10.128.2.11")))
    assert opened.change(opened) == ""
    assert opened.change(closed).splitlines() == [
        "add chain ip sw_ing port_udp_53",
        "add rule ip sw_ing port_udp_53 ip daddr 127.0.0.0/8 ip daddr != 127.0.0.1 return",
        "add rule ip sw_ing port_udp_53 ct mark set 0x7377",
        "add rule ip sw_ing port_udp_53 meta l4proto udp dnat ip to numgen inc mod 1 map { 0 : 10.128.2.11 . 5353 }",
        "add element ip sw_ing ports { udp . 53 : goto port_udp_53 }",
    ]
    assert closed.change(opened).splitlines() == [
        "delete element ip sw_ing ports { udp . 53 }",
        "flush chain ip sw_ing port_udp_53",
        "delete chain ip sw_ing port_udp_53",
    ]


def test_the_guard_admits_the_nodes_of_shared_networks_by_their_advertised_addresses() -> None:
    alone = guard.guard(plan(*RED, WEB1), 4790, frozenset({2377}))
    with_gateway = guard.guard(plan(*RED, WEB1, gateway("red", "10.128.1.2")), 4790, frozenset({2377}))
    with_task = guard.guard(plan(*RED, WEB1, WEB2), 4790, frozenset({2377}))
    assert (alone.nodes, with_gateway.nodes) == (frozenset(), {NODE_ADDRESS[OTHER]})
    assert with_task == with_gateway
    assert with_task.change(alone) == f"add element ip sw_guard nodes {{ {NODE_ADDRESS[OTHER]} }}\n"
    assert alone.change(with_task) == f"delete element ip sw_guard nodes {{ {NODE_ADDRESS[OTHER]} }}\n"


def test_an_encrypted_network_admits_its_tunnel_addresses_only() -> None:
    items = (network("red", 1, encrypted=True), gateway("red", "10.128.1.2"))
    made = guard.guard(plan(*items), 4790, frozenset({2377}))
    assert made.nodes == {"250.128.1.2", NODE_ADDRESS[OTHER]}
    assert "udp dport 4790 @th,96,24 4097 ip saddr != 250.128.1.0/24 drop" in made.full()
    assert made.change(guard.guard(plan(network("red", 1)), 4790, frozenset({2377}))) == made.full()


def test_affinity_moves_few_clients_when_an_endpoint_goes() -> None:
    three, two = (Targets(tuple(f"10.0.0.{last}" for last in range(1, 1 + count)), affinity=True) for count in (3, 2))
    before, after = (
        [item.split(" : ")[1] for item in targets.choice(IPV4)[:-2].split(", ")] for targets in (three, two)
    )
    assert [now for old, now in zip(before, after, strict=True) if old != now == "10.0.0.3"] == []
    assert all(old == now for old, now in zip(before, after, strict=True) if old != "10.0.0.3")
    assert min(before.count(f"10.0.0.{last}") for last in (1, 2, 3)) > 256 / 3 / 2


def test_a_container_that_ends_takes_its_permissions_with_it() -> None:
    one = Sender("veth1", "02:42:0a:80:01:0b", "10.128.1.11")
    both = Senders(frozenset({one, Sender("veth2", "02:42:0a:80:01:0c", "10.128.1.12")}))
    assert Senders(frozenset({one})).change(both).splitlines() == [
        'delete element bridge sw_ports macs { "veth2" . 02:42:0a:80:01:0c }',
        'delete element bridge sw_ports senders { "veth2" . 02:42:0a:80:01:0c . 10.128.1.12 }',
        'delete element bridge sw_ports ports { "veth2" }',
        "delete element bridge sw_ports bound_macs { 02:42:0a:80:01:0c }",
    ]


PROC_NET_TCP = """\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1 0 100 0 0 10 0
   1: 0100007F:1F91 0200007F:C000 01 00000000:00000000 00:00000000 00000000     0        0 2 1 0 100 0 0 10 0
"""


def test_a_port_that_a_program_listens_on_is_reported(tmp_path: Path) -> None:
    (tmp_path / "tcp").write_text(PROC_NET_TCP)
    base = (network("ing", 2, ingress=True), port("ing", "web", 8080, 80), port("ing", "web", 8081, 80))
    published = plan(*base, port("ing", "web", 8080, 80, "UDP")).port_keys
    (sentence,) = ingress.port_conflicts(published, tmp_path)
    assert sentence.startswith("Port 8080/tcp is published by a service, but a program on this node listens on it")


def test_a_node_without_networks_needs_no_iptables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(commands.ENVIRONMENT, "PATH", str(tmp_path))
    forwarding.leave_other_firewalls(IPV4)
