"""Whether a node is near enough to a manager. `scripts/soak distance` finds the bounds (docs/start/limits.md)."""

from swarm_worker.doctor.findings import Findings, warning

_FAR_MANAGER_S = 0.25
_FAR_WORKER_S = 0.5


def about_distance(address: str, round_trip_s: float, *, is_manager: bool) -> Findings:
    """Warn of a round trip to the manager at this address that is near the bound."""
    said = f"A round trip to the manager at {address} takes {1000 * round_trip_s:.0f} ms"
    if is_manager and round_trip_s > _FAR_MANAGER_S:
        yield warning(f"{said}, so elections may be frequent or fail: choose managers that are closer to each other.")
    elif round_trip_s > _FAR_WORKER_S:
        yield warning(
            f"{said}, so a few lost packets can make this node count as down.",
            "swarm-cli cluster update --node-down-after 15s",
        )
