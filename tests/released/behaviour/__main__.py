"""Record what the stories do in a release, with its own code, as root: python -m tests.released.behaviour COMMIT

Stories that the record has already are left as they are.
"""

import argparse
import json
import os
import tempfile
import time
from dataclasses import asdict
from pathlib import Path

from swarm_api.releases import Release

from testbed import releases
from testbed.cluster import Testbed
from tests.released.behaviour.outcomes import RECORD_FILE, Outcome, recorded
from tests.released.behaviour.stories import (
    Line,
    Story,
    Terminal,
    awaited_effect,
    new_host,
    open_terminal,
    read_stories,
    start_cluster,
)
from tests.released.records import RECORDS, releases_with

_STEADY_S = 2


def steady_effect(terminal: Terminal, line: Line) -> str:
    """Return the effect once it has stopped changing. A busy machine gets time to show that of the latest record."""
    records = map(recorded, releases_with(RECORD_FILE))
    known = [record[line.name].effect for record in records if line.name in record]
    effect = awaited_effect(terminal, line, known[-1]) if known else terminal.effect(line)
    while line.probe and not line.reads_output:
        time.sleep(_STEADY_S)
        earlier, effect = effect, terminal.effect(line)
        if effect == earlier:
            break
    return effect


def outcomes_of(story: Story, terminal: Terminal) -> dict[str, Outcome]:
    outcomes = {}
    for line in story.lines:
        done = terminal.run(line)
        outcomes[line.name] = Outcome(done.returncode, steady_effect(terminal, line))
        print(line.name, outcomes[line.name], done.stderr.strip() if done.returncode else "", flush=True)
    return outcomes


def write_record(file: Path, outcomes: dict[str, Outcome]) -> None:
    """Write one row for each line, so that `diff` compares two releases."""
    rows = [f"{json.dumps(name)}: {json.dumps(asdict(outcome))}" for name, outcome in outcomes.items()]
    file.parent.mkdir(exist_ok=True)
    file.write_text("{\n" + ",\n".join(rows) + "\n}\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit")
    commit = parser.parse_args().commit
    with tempfile.TemporaryDirectory() as source, Testbed(f"stories-{os.getpid()}") as testbed:
        build = releases.of_commit(commit, Path(source))
        file = RECORDS / build.version / RECORD_FILE
        outcomes = recorded(build.version) if file.exists() else {}
        host = new_host(testbed)
        build.install(host)
        start_cluster(host)
        for story in read_stories():
            if Release.of(story.since) <= Release.of(build.version) and story.lines[0].name not in outcomes:
                with open_terminal(testbed, story, build) as terminal:
                    outcomes |= outcomes_of(story, terminal)
                write_record(file, outcomes)
    print(f"recorded {file}")


if __name__ == "__main__":
    main()
