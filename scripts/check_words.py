"""Check that the project's files use the terms of docs/reference/glossary.md.

Prints each word that its table "Words to avoid" lists, with its place and what to write instead.
"""

import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
GLOSSARY = "docs/reference/glossary.md"
HEADING = "## Words to avoid"
CHECKED = ("*.py", "*.proto", "*.md", "*.toml", "*.ts", "*.tsx", "scripts/*")
EXEMPT = (GLOSSARY, "*_pb2*", "*/compat.py")
#: A word in quotes, in a path or with a dot between it and another is a name: the user "nobody".
NAME_BEFORE, NAME_AFTER = r"""(?<!["'`./\\])|(?<=\"\"\")""", r"""(?!['`/\\]|"(?!"")|\.\w)"""
LINK_TARGET = re.compile(r"\]\([^)]*\)")


def read_table(glossary: str) -> dict[str, str]:
    """Each phrase to avoid, in lower case, with what to write instead."""
    _, _, section = glossary.partition(HEADING)
    rows = [line.strip("|").split("|") for line in section.splitlines() if line.startswith("|")][2:]
    return {phrase.strip().lower(): better.strip() for phrases, better in rows for phrase in phrases.split(",")}


def find(lines: str, table: Mapping[str, str]) -> Iterator[tuple[int, str]]:
    """The number of each line that has such a phrase, with the phrase.  `a_name` in code has words, too."""
    phrases = "|".join(map(re.escape, table))
    pattern = re.compile(rf"(?:{NAME_BEFORE})(?<!there )\b({phrases})\b{NAME_AFTER}", re.IGNORECASE)
    for number, line in enumerate(lines.splitlines(), start=1):
        for match in pattern.finditer(LINK_TARGET.sub("]", line).replace("_", " ")):
            yield number, match.group(1).lower()


def main() -> int:
    """Print what is found; 1 when there is something."""
    table = read_table((ROOT / GLOSSARY).read_text())
    left_out = [f":!{path}" for path in EXEMPT]
    listed = subprocess.run(
        ["git", "ls-files", "--", *CHECKED, *left_out], cwd=ROOT, capture_output=True, text=True, check=True
    )
    found = 0
    for name in listed.stdout.splitlines():
        for number, phrase in find((ROOT / name).read_text(errors="replace"), table):
            print(f'{name}:{number}: "{phrase}": write "{table[phrase]}"')
            found += 1
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
