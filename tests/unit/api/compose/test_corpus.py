"""Public projects' compose files: never a traceback, and Docker's own verdict on each.

The files are read from a folder next to the checkout; where it is missing, the examples of this project and some
hard cases stand in for them.
"""

import csv
from pathlib import Path

import pytest
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.load import load

ROOT = Path(__file__).parents[4]
CORPUS = ROOT.parent / "shared" / "compose-corpus"
EXAMPLES = sorted(
    path for pattern in ("*compose*.yaml", "*compose*.yml") for path in (ROOT / "examples").rglob(pattern)
)
HARD = (
    "services: {web: {image: x, command: [[[]]]}}",
    "services: {web: {image: x, ports: [{}]}}",
    "services: {web: {image: x, deploy: []}}",
    "services: {web: {image: x, volumes: [{type: volume}]}}",
    "services: {web: {image: x, healthcheck: {test: []}}}",
    "services: {web: {image: x, ulimits: {a: {soft: 1}}}}",
    "services: {web: {image: x, environment: ['=x']}}",
    "services: {web: {image: x, networks: {default: 5}}}",
    "services: {web: {image: '${A:-${B:?x}}'}}",
    "services: {web: {image: x, ports: [1.5, true, null]}}",
    "services: {web: {image: x}}\nnetworks: {default: {external: {name: y}}}",
    "services: {web: {image: x}}\nx: &x [*x]",
    "--- !override\nservices: {web: {image: x}}",
    "services: {web: {image: x, healthcheck: {retries: '6 x'}}}",
    "services: {web: {image: x, mem_swappiness: 1e999}}",
    "services: {web: {image: 'a ${b\n\n c'}}",
    "services: null",
    "services: {}",
    "name: 5\nservices: {web: {image: x}}",
)
#: The share of the files on which this reader and Docker's say the same: what it reached must not get lost.
AGREEMENT = 0.98

#: What our examples ask the user to set.
SETTINGS = {"MANAGER": "10.0.0.1"}


def verdict(path: Path) -> str:
    """`accepts` or `refuses`; whatever else is raised fails the test."""
    try:
        project = load([str(path)], name="corpus", environ=SETTINGS)
    except ComposeError as error:
        assert not any("\n" in problem for problem in error.problems), f"{path}: more than one line: {error}"
        return "refuses"
    try:
        convert(project, "corpus")
    except ComposeError as error:
        assert not any("\n" in problem for problem in error.problems), f"{path}: more than one line: {error}"
    return "accepts"


@pytest.mark.long
@pytest.mark.skipif(not CORPUS.is_dir(), reason="the corpus is not next to this checkout; the hard cases below are")
def test_the_corpus_is_judged_as_docker_judges_it() -> None:
    with (CORPUS / "SOURCES.tsv").open() as file:
        _, *rows = csv.reader(file, delimiter="\t")
    differing = []
    for repository, name, _, docker, reason, *_ in rows:
        if "no such file" in reason:
            continue  # Docker saw it without the files that it refers to
        wanted = "accepts" if "undefined volume" in reason else docker  # it is declared here
        if verdict(CORPUS / repository.replace("/", "__") / name) != wanted:
            differing.append(f"{name}: Docker {docker}")
    assert len(rows) > 300
    assert 1 - len(differing) / len(rows) >= AGREEMENT, "\n".join(differing)


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: str(path.relative_to(ROOT)))
def test_our_own_examples_are_accepted(path: Path) -> None:
    assert verdict(path) == "accepts"


@pytest.mark.parametrize("text", HARD)
def test_hard_cases_end_in_a_sentence_or_not_at_all(text: str, tmp_path: Path) -> None:
    path = tmp_path / "compose.yaml"
    path.write_text(text)
    verdict(path)
