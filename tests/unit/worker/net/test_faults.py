"""When a node reports a fault of its networking, and for how long."""

from swarm_worker.net.faults import ENGINE_RULES_GRACE_S, NETWORK_GRACE_S, REMEMBER_S, LastingFaults


def test_a_network_is_reported_after_a_while_and_beyond_its_assignment() -> None:
    faults = LastingFaults()

    def reported(now_s: float, assigned: str, ready: str) -> str:
        return "".join(faults.update(now_s, set(assigned), set(ready), engine_rules_lost=False).network_ids)

    assert reported(0, "abc", "") == ""
    assert reported(NETWORK_GRACE_S, "abc", "c") == "ab"
    assert reported(REMEMBER_S, "bc", "bc") == "a"
    assert reported(REMEMBER_S + NETWORK_GRACE_S, "bc", "bc") == ""


def test_lost_rules_are_reported_when_the_engine_was_not_restarted_in_time() -> None:
    faults = LastingFaults()
    history = [(0, False), (5, True), (ENGINE_RULES_GRACE_S + 5, True), (ENGINE_RULES_GRACE_S + 6, False)]
    reported = [faults.update(now_s, set(), set(), engine_rules_lost=lost).engine_rules_lost for now_s, lost in history]
    assert reported == [False, False, True, False]
