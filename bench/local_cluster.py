"""How long `swarm-cli cluster local up` takes once the nodes' image exists.

Clock      around the command, which waits until all three managers vote and the web page's port is published
Floor      three plain privileged containers of that image, started at once, until their engines answer
Order      in turns on one host, --rounds times. Containers, volumes and the network are new in each round
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from bench.arena import parser
from bench.figures import Figure, Limit, Report
from testbed import artifacts, local_cluster, requirements
from testbed.cluster import Testbed
from testbed.host import Host

_OURS = "--filter label=raftswarm.local"  # the floor's containers have it from their image
_CLEAR = f"""docker rm -fv $(docker ps -aq {_OURS})
docker volume ls -q {_OURS} | xargs -r docker volume rm
docker network prune -f {_OURS}"""
_FLOOR = f"""image=$(docker images -q {_OURS} raftswarm-node)
for n in 1 2 3; do
    docker run -d --name floor$n --privileged --init --tmpfs /run:exec -v /var/lib/docker $image dockerd &&
        docker exec floor$n sh -c 'until docker version; do sleep 0.2; done' &
    started="$started $!"
done
for one in $started; do wait $one; done"""


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3).parse_args(argv)
    requirements.add_sbin_to_path()
    up = f"swarm-cli cluster local up --package {artifacts.deb()}"
    ours, floor = [], []
    with Testbed(options.testbed) as testbed:
        host = local_cluster.computer(testbed)
        _time_and_clear(host, up)  # builds the image
        for _ in range(options.rounds):
            ours.append(_time_and_clear(host, up))
            floor.append(_time_and_clear(host, _FLOOR))
    report = Report("local_cluster")
    report.figures.append(Figure("cluster local up", "s", ours, floor, "three plain engines", [Limit("median", 20)]))
    report.print()
    return int(report.failed)


def _time_and_clear(host: Host, script: str) -> float:
    start = time.monotonic()
    host.run(["sh", "-ec", script], timeout_s=900)
    took_s = time.monotonic() - start
    host.run(["sh", "-ec", _CLEAR])
    return took_s


if __name__ == "__main__":
    sys.exit(main())
