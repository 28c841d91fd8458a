"""The schedule of a job, from the options that flags and compose files share."""

from collections.abc import Mapping
from typing import Any

from swarm_api.specs_pb2 import CronSchedule
from swarm_api.text.enums import from_label


def fill_schedule(schedule: CronSchedule, given: Mapping[str, Any]) -> None:
    """Set the fields that are given, by their names in compose files."""
    if "time_zone" in given:
        schedule.time_zone = given["time_zone"]
        schedule.zone_of_tz = False
    if "concurrency" in given:
        schedule.concurrency = from_label(CronSchedule.Concurrency, given["concurrency"])
    if "starting_deadline" in given:
        schedule.starting_deadline.CopyFrom(given["starting_deadline"])
    if "keep_runs" in given:
        schedule.history_limit = given["keep_runs"]
    if "suspend" in given:
        schedule.suspended = given["suspend"]
