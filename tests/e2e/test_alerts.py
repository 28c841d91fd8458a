"""Alerts reach a real mail server, through a failover."""

import pytest

from testbed.mail import MailServer
from testbed.swarm import Swarm

pytestmark = pytest.mark.soak


def test_an_alert_outlasts_a_dead_receiver_and_the_leader(testbed, tmp_path):
    *nodes, outside = testbed.renew(5, ["busybox:local"])
    swarm, mail = Swarm(nodes), MailServer(outside, tmp_path)
    swarm.form()
    swarm.cli(*mail.channel())
    assert "did not take the message" in swarm.cli("alert", "test", check=False).stderr
    nodes[3].power_off()
    swarm.wait(lambda: bool(swarm.ask("alert", "channel", "ls")[0]["error"]), "a failed attempt", 60)
    swarm.leader().kill("swarm-manager")
    mail.start()
    swarm.wait(lambda: mail.count("Node n4 is down") > 0, "the alert", 120)
    assert "node_down" in swarm.cli("alert", "ls").stdout
    testbed.power_on(nodes[3])
    swarm.wait(lambda: mail.count("Resolved: Node n4 is down") > 0, "its end", 120)
    assert "an alert ended: Node n4" in swarm.cli("events", "--since", "1h", "--until", "0s").stdout
