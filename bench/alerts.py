"""How long it takes to be told of a lost node.

Clock    from right before the power is cut, to the mail at its server
Node     a manager that follows, and the leader
Floor    the silence after which a node is down
"""

import os
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from swarm_api.defaults import NODE_DOWN_AFTER_S

from bench.arena import parser
from bench.figures import Figure, Limit, Report
from testbed.cluster import Testbed
from testbed.mail import MailServer
from testbed.process import wait_until
from testbed.swarm import Swarm


def main(argv: Sequence[str] | None = None) -> int:
    options, report = parser(__doc__, rounds=3).parse_args(argv), Report("alerts")
    with tempfile.TemporaryDirectory() as folder, Testbed(f"al{os.getpid()}") as testbed:
        *nodes, outside = testbed.renew(4, [])
        swarm, mail = Swarm(nodes), MailServer(outside, Path(folder))
        swarm.form()
        mail.start()
        swarm.cli(*mail.channel())
        for role in ("follower", "leader"):
            times = [_power_off(testbed, swarm, mail, role) for _ in range(options.rounds)]
            what = f"{role} powered off, to the alert at its receiver"
            report.figures.append(
                Figure(what, "s", times, [NODE_DOWN_AFTER_S], "node_down_after", [Limit("worst", 15)])
            )
    report.print()
    return 1 if report.failed else 0


def _power_off(testbed: Testbed, swarm: Swarm, mail: MailServer, role: str) -> float:
    leader = swarm.leader()
    lost = leader if role == "leader" else next(host for host in swarm.hosts if host.name != leader.name)
    headline = f"Node {lost.name} is down"
    earlier, began = mail.count(headline), time.monotonic()
    lost.power_off()
    wait_until(lambda: mail.count(headline) > earlier, "the alert", 120, 0.05)
    taken_s = time.monotonic() - began
    testbed.power_on(lost)
    swarm.wait(lambda: not swarm.ask("alert", "ls"), "the end of all alerts", 120)
    return taken_s


if __name__ == "__main__":
    sys.exit(main())
