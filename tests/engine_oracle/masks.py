"""Replaces what differs between any two engines: ids, times, and the addresses that they choose."""

import json
import re

_CHOSEN = {
    r"\b[0-9a-f]{64}\b|\b[0-9a-z]{25}\b": "<id>",
    r"\b2\d{3}-\d\d-\d\dT[\d:.]+Z": "<time>",
    r"\b([0-9a-f]{2}:){5}[0-9a-f]{2}\b": "<mac>",
    r"(Less than a|About a|\d+) (second|minute)s?": "<duration>",
    r'("(?:Pid|Created|time|timeNano)": )[1-9]\d*': r"\g<1>1",
    r'("execDuration": ")\d+': r"\1<duration>",
    r'("IPPrefixLen": )(?:16|20)': r"\g<1>1",
    r"\b(10|172|192\.168)(\.\d+){2,3}(/\d+)?": "<address>",  # the stories' own subnets are elsewhere
    r'(Address": "198\.18\.\d+\.)\d+': r"\1<host>",
    r'(Address": "fd00:18:\d+::)\w+': r"\1<host>",
}


def masked(transcript: dict) -> dict:
    """Return a copy in which an object's id says which step made it."""
    text = json.dumps(transcript)
    for number, entry in enumerate(transcript["answers"]):
        if entry["status"] == 201 and (made := entry["answer"].get("Id")):
            text = text.replace(made, f"<id of step {number}>").replace(made[:12], f"<short id of step {number}>")
    for pattern, mask in _CHOSEN.items():
        text = re.sub(pattern, mask, text)
    copy = json.loads(text)
    for entry in copy["answers"]:
        if entry["step"]["name"] == "container" and entry["status"] == 200 and not entry["answer"]["State"]["Running"]:
            # Under a name of their own, so that their row allows nothing for a running container.
            for endpoint in entry["answer"]["NetworkSettings"]["Networks"].values():
                endpoint["DNSNames while stopped"] = endpoint.pop("DNSNames")
    return copy
