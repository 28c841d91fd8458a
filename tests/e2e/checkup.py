"""What the tests of `doctor` and of the networks between nodes share."""

import json

from testbed.cluster import in_parallel
from testbed.host import Host
from testbed.swarm import Document, Swarm

IMAGE = "busybox:local"
SIZE_BYTES = 300_000
_SERVE = f"mkdir -p /w; head -c {SIZE_BYTES} /dev/zero >/w/index.html; exec httpd -fv -p 80 -h /w"


def sh(host: Host, script: str) -> str:
    return host.run(["sh", "-ec", script]).stdout.strip()


def join_line(manager: Host, role: str = "worker") -> str:
    """`join` with a token, and without the manager's address."""
    return f"swarm-cli join --token {sh(manager, f'swarm-cli join-token -q {role}')}"


def refusal(host: Host, script: str) -> str:
    done = host.run(["sh", "-c", script], check=False)
    assert done.returncode == 1 and len(done.stderr.splitlines()) == 1, done
    return done.stderr


def doctor(host: Host, flags: str = "") -> list[Document]:
    done = host.run(["sh", "-c", f"swarm-cli doctor {flags} --format json"], check=False)
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    print(*(" | ".join(one.values()) for one in report["checks"] if one["result"] != "ok"), "", sep="\n")
    assert (done.returncode, report["ok"]) == ((1, False) if failures(report["checks"]) else (0, True))
    assert "could not be checked" not in done.stdout
    return report["checks"]


def failures(checks: list[Document], result: str = "failure") -> dict[str, Document]:
    """By `NODE SUBJECT`."""
    return {f"{one['node']} {one['subject']}": one for one in checks if one["result"] == result}


def serve(swarm: Swarm, name: str, network_flags: str = "", service_flags: str = "") -> None:
    """Run a web server on each node, in a network of the same name."""
    swarm.cli("network", "create", *network_flags.split(), name)
    flags = f"--name {name} --network {name} --mode global {service_flags}"
    swarm.cli("service", "create", *flags.split(), IMAGE, "sh", "-c", _SERVE)


def fetched(host: Host, name: str) -> int:
    """From how many tasks of the service the one on this host gets the page, which takes packets of full size."""
    addresses = f"nslookup -type=a tasks.{name} | grep -v :53 | sed -n s/^Address://p"
    fetch = f"for one in $({addresses}); do timeout 10 wget -qO- $one | wc -c; done"
    container = f"$(docker ps -q --filter label=swarm.service.name={name})"
    return sh(host, f"docker exec {container} sh -c '{fetch}'").split().count(str(SIZE_BYTES))


def wait_for_traffic(swarm: Swarm, name: str) -> None:
    def flows() -> bool:
        return set(in_parallel(lambda host: fetched(host, name), swarm.hosts)) == {len(swarm.hosts)}

    swarm.wait(flows, f"traffic between all tasks of {name}", 90)


def wait_for_port(swarm: Swarm, client: Host, address: str) -> None:
    """Until a published port serves as many connections in a row as there are tasks."""
    count = len(swarm.hosts)
    fetch = f"curl -sg -m 10 {f'http://{address} ' * count} | wc -c"
    swarm.wait(lambda: sh(client, fetch) == str(count * SIZE_BYTES), f"answers at {address}", 90)
