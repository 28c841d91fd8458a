"""The top-level `jobs` of a compose file, as services.

A job joins the services as soon as its file is read, so that variables, overrides, `extends` and `include` treat it as
one.  When the files are merged, its triggers become a mode and a schedule.
"""

from collections.abc import Mapping
from typing import Any

from swarm_api.compose import ComposeError
from swarm_api.compose.interpolate import path_text
from swarm_api.compose.reader import Document, Position, Reset, untagged
from swarm_api.compose.schema import check
from swarm_api.compose.section import Section, Warnings
from swarm_api.spec.crontab import parse_crontab

#: Marks a service as a job, and holds its `triggers`.
_TRIGGERS = "x-job-triggers"
_ONLY_OF_SERVICES = ("scale", "restart", "container_name", "pre_start")
_OF_DEPLOY = frozenset({"placement", "resources"})
_LATENESS = "1m"  # after which a run counts as missed
_CLOSED = {"additionalProperties": False, "patternProperties": {"^x-": {}}}
_SCHEDULE_RULES = _CLOSED | {
    "type": ["string", "object"],
    "required": ["cron"],
    "properties": {
        "cron": {"type": "string"},
        "timezone": {"type": "string"},
        "concurrency": {"type": "string", "enum": ["forbid", "queue"]},
        "missed_fires": {"type": "string", "enum": ["one", "skip"]},
    },
}
_TRIGGER_RULES = _CLOSED | {
    "type": "object",
    "properties": {"manual": {"type": "boolean"}, "schedule": {"type": "array", "items": _SCHEDULE_RULES}},
}


def move_jobs_to_services(document: Document, earlier: Any = None) -> None:
    """Move the jobs of one file among its services. `earlier` are the data of the files that it overrides."""
    data = document.data
    if not isinstance(data, dict) or "jobs" not in data:
        return
    jobs = data.pop("jobs") or {}
    if not isinstance(jobs, dict):
        raise ComposeError(f"{document.where(('jobs',))}: jobs must be a mapping (key: value) without a tag.")
    if data.get("services") is None:
        data["services"] = {}
    if not isinstance(services := untagged(data["services"]), dict):
        raise ComposeError(f"{document.where(('services',))}: services must be a mapping (key: value).")
    overridden = untagged((earlier or {}).get("services")) or {}
    for name, job in jobs.items():
        place, keys, base = (
            f"{document.where(('jobs', name))}: jobs.{name}",
            untagged(job),
            untagged(overridden.get(name)),
        )
        if name in services or (base and _TRIGGERS not in base):
            raise ComposeError(f"{place} has the name of a service; rename one.")
        if isinstance(job, Reset):
            services[name] = job
            continue
        if not isinstance(keys, dict):
            raise ComposeError(f"{place} must be a mapping (key: value).")
        if wrong := next((key for key in _ONLY_OF_SERVICES if key in keys), None):
            raise ComposeError(f"{place} has {wrong!r}, which is only for services; remove it.")
        if isinstance(deploy := untagged(keys.get("deploy")), dict) and deploy.keys() - _OF_DEPLOY:
            raise ComposeError(f"{place}.deploy may have only 'placement' and 'resources'; remove the other keys.")
        # In a mapping of their own, so that `triggers: !reset` leaves the mark.
        service = {key: value for key, value in keys.items() if key != "triggers"}
        service[_TRIGGERS] = {"triggers": keys.get("triggers")}
        services[name] = service if job is keys else type(job)(service)
    document.lines |= {("services", *at[1:]): line for at, line in document.lines.items() if at[1:] and at[0] == "jobs"}


def apply_triggers(services: dict[str, Any], warnings: Warnings) -> None:
    """Give each job its schedule. One without a schedule gets no replicas, and keeps a mark for `is_manual_job`."""
    jobs = {name: service for name, service in services.items() if _TRIGGERS in service}
    for name, service in services.items():
        for job in sorted(jobs.keys() & set(service.get("depends_on") or ())):
            place = Section({}, ("services", name, "depends_on"), warnings)
            raise place.error(f'no deploy starts the job {job}; make it a service with restart: "no"')
    for name, job in jobs.items():
        marked = job.pop(_TRIGGERS)
        triggers = marked.get("triggers") if isinstance(marked, dict) else marked
        schedule = _schedule(triggers or {}, ("jobs", name, "triggers"), warnings)
        for key in _ONLY_OF_SERVICES:  # of a service that it extends
            job.pop(key, None)
        mode = {"mode": "replicated-job", "x-schedule": schedule} if schedule else {"replicas": 0}
        job["deploy"] = placement_and_resources(job) | mode
        job["restart"] = "no"
        if not schedule:
            job[_TRIGGERS] = {"triggers": {"manual": True}}


def is_manual_job(service: Mapping[str, Any]) -> bool:
    """Return whether a service of a loaded project is a job that runs only when a user asks."""
    return _TRIGGERS in service


def placement_and_resources(service: dict[str, Any]) -> dict[str, Any]:
    """Return the part of `deploy` that also holds for a task that runs once."""
    return {key: value for key, value in (service.get("deploy") or {}).items() if key in _OF_DEPLOY}


def _schedule(triggers: Any, position: Position, warnings: Warnings) -> dict[str, str] | None:
    """Return the `x-schedule` that the triggers ask for."""
    for place, words in check(triggers, _TRIGGER_RULES, position):
        raise ComposeError(f"{warnings.document.where(place)}: {path_text(place)} {words}")
    if triggers.get("manual") is False:
        warnings.add((*position, "manual"), "has no effect: roles decide who may run a job.")
    if not triggers.get("schedule"):
        return None
    section = Section({}, (*position, "schedule"), warnings)
    first, *others = triggers["schedule"]
    if others:
        raise section.error("a job has one schedule; add a job for each other one")
    entry = {"cron": first} if isinstance(first, str) else first
    section.parsed(entry["cron"], parse_crontab, section.position)
    if entry.get("concurrency") == "queue":
        warnings.add(section.position, "has 'queue', which is not supported yet: a run is skipped while one is active.")
    schedule = {"expression": entry["cron"], "concurrency": "forbid"}
    if entry.get("timezone"):
        schedule["time_zone"] = entry["timezone"]
    if entry.get("missed_fires") == "skip":
        schedule["starting_deadline"] = _LATENESS
    return schedule
