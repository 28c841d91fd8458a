"""When a node tries its kernel, and what it then reports."""

from swarm_worker.net.errors import CommandError
from swarm_worker.net.kernel.verdict import KernelVerdict

IDLE = {"has_working_network": False, "has_failing_network": False}


def verdict_after(*outcomes):
    """A trial beyond these raises IndexError."""
    left = list(outcomes)

    def trial():
        outcome = left.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    return KernelVerdict(trial)


def test_the_trial_is_repeated_until_it_passes():
    verdict = verdict_after("No vxlan.", "No vxlan.", "")
    assert [verdict.error(**IDLE) for _ in range(4)] == ["No vxlan.", "No vxlan.", "", ""]


def test_a_trial_that_cannot_be_made_changes_nothing():
    verdict = verdict_after(CommandError("timed out"), "No vxlan.", OSError("no memory"))
    assert [verdict.error(**IDLE) for _ in range(3)] == ["", "No vxlan.", "No vxlan."]


def test_a_working_network_outranks_the_trial_and_a_failing_one_brings_it_back():
    verdict = verdict_after("By chance.", "No vxlan.")
    assert verdict.error(**IDLE) == "By chance."
    assert verdict.error(has_working_network=True, has_failing_network=True) == ""
    assert verdict.error(**IDLE) == ""
    assert verdict.error(has_working_network=False, has_failing_network=True) == "No vxlan."
