"""The flags that say how an update waits and fails."""


def test_pause_counts_only_when_named_and_the_wait_can_be_turned_off(cluster, swarm):
    swarm("service", "create", "-d", "--name", "web", "--update-listen-timeout", "off", "nginx:1")
    assert cluster.service("web").spec.update.HasField("listen_timeout")
    assert not cluster.service("web").spec.update.only_pauses
    for action in ("pause", "continue"):
        swarm("service", "update", "-d", "web", "--update-failure-action", action)
        assert cluster.service("web").spec.update.only_pauses == (action == "pause")
