"""Which faults of the node's networking have lasted for so long that tasks should run elsewhere. Pure."""

from collections.abc import Set as AbstractSet

from swarm_api.objects_pb2 import NetworkFaults

NETWORK_GRACE_S = 10.0  # for the first retries
ENGINE_RULES_GRACE_S = 60.0  # for the operator to restart the engine
#: A network is no longer assigned when its tasks have left. It stays in the report, or they would come back at once.
REMEMBER_S = 600.0


class LastingFaults:
    """Remembers since when each fault lasts."""

    def __init__(self) -> None:
        self._failing_since_s: dict[str, float] = {}  # by network id
        self._reported_until_s: dict[str, float] = {}
        self._had_rules_s: float | None = None

    def update(
        self, now_s: float, assigned: AbstractSet[str], ready: AbstractSet[str], *, engine_rules_lost: bool
    ) -> NetworkFaults:
        """The faults to report, given the ids of the node's networks and of those that are set up."""
        self._failing_since_s = {key: self._failing_since_s.get(key, now_s) for key in assigned - ready}
        for key, since_s in self._failing_since_s.items():
            if now_s - since_s >= NETWORK_GRACE_S:
                self._reported_until_s[key] = now_s + REMEMBER_S
        self._reported_until_s = {
            key: until_s for key, until_s in self._reported_until_s.items() if key not in ready and now_s < until_s
        }
        if not engine_rules_lost or self._had_rules_s is None:
            self._had_rules_s = now_s
        return NetworkFaults(
            network_ids=sorted(self._reported_until_s),
            engine_rules_lost=now_s - self._had_rules_s >= ENGINE_RULES_GRACE_S,
        )
