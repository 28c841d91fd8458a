"""Check that the project's files use the terms of docs/reference/glossary.md.

Prints each word that the table "Words to avoid" in CONTRIBUTING.md lists, with its place and what to write instead.
Comments, docstrings and the names of tests are not checked.
"""

import argparse
import ast
import io
import re
import subprocess
import sys
import tokenize
from collections.abc import Iterator, Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
TABLE_PAGE = "CONTRIBUTING.md"
HEADING = "## Words to avoid"  # the last section of that page
CHECKED = ("*.py", "*.proto", "*.md", "*.toml", "*.ts", "*.tsx", "scripts/*")
EXEMPT = ("*_pb2*",)
#: A word in quotes, in a path or with a dot between it and another is a name: the user "nobody".
NAME_BEFORE, NAME_AFTER = r"""(?<!["'`./\\])|(?<=\"\"\")""", r"""(?!['`/\\]|"(?!"")|\.\w)"""
LINK_TARGET = re.compile(r"\]\([^)]*\)")
TEST_NAME = re.compile(r"\b(?:test_|Test[A-Z])\w*")
#: Strings are matched too, because a comment cannot begin within one.
STRING = r"""(?P<string>(?s:\"\"\".*?\"\"\")|"(?:\\.|[^"\\\n])*"|'[^'\n]*')"""
HASH_COMMENT = re.compile(rf"{STRING}|(?<!\S)#.*")
SLASH_COMMENT = re.compile(rf"{STRING}|(?<!:)//.*|(?s:/\*.*?\*/)")


def read_table(page: str) -> dict[str, str]:
    """Each phrase to avoid, in lower case, with what to write instead."""
    _, _, section = page.partition(HEADING)
    rows = [line.strip("|").split("|") for line in section.splitlines() if line.startswith("|")][2:]
    return {phrase.strip().lower(): better.strip() for phrases, better in rows for phrase in phrases.split(",")}


def find(lines: str, table: Mapping[str, str]) -> Iterator[tuple[int, str]]:
    """The number of each line that has such a phrase, with the phrase.  `a_name` in code has words, too."""
    phrases = "|".join(map(re.escape, table))
    pattern = re.compile(rf"(?:{NAME_BEFORE})(?<!there )\b({phrases})\b{NAME_AFTER}", re.IGNORECASE)
    for number, line in enumerate(lines.splitlines(), start=1):
        for match in pattern.finditer(LINK_TARGET.sub("]", line).replace("_", " ")):
            yield number, match.group(1).lower()


def without_comments(name: str, source: str) -> str:
    """Return a file's text without comments and docstrings. Each line keeps its number."""
    first_line = source.partition("\n")[0]
    if name.endswith(".md"):
        return source
    if name.endswith(".py") or (first_line.startswith("#!") and "python" in first_line):
        return _python_without_comments(source)
    comment = SLASH_COMMENT if name.endswith((".proto", ".ts", ".tsx")) else HASH_COMMENT
    return comment.sub(lambda match: match["string"] or "\n" * match[0].count("\n"), source)


def _python_without_comments(source: str) -> str:
    lines = source.split("\n")
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT:
            number, column = token.start
            lines[number - 1] = lines[number - 1][:column]
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant) and isinstance(node.value.value, str):
            for index in range(node.lineno - 1, node.end_lineno or node.lineno):
                lines[index] = ""
    return "\n".join(lines)


def check(name: str, source: str, table: Mapping[str, str]) -> list[tuple[int, str]]:
    """Return what `find` finds in the checked parts of a file."""
    if name == TABLE_PAGE:
        source = source.partition(HEADING)[0]
    if not any(find(source, table)):  # parsing is slow, and few files need it
        return []
    return list(find(TEST_NAME.sub("", without_comments(name, source)), table))


def main() -> int:
    """Print what is found; 1 when there is something."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    table = read_table((ROOT / TABLE_PAGE).read_text())
    left_out = [f":!{path}" for path in EXEMPT]
    listed = subprocess.run(
        ["git", "ls-files", "--", *CHECKED, *left_out], cwd=ROOT, capture_output=True, text=True, check=True
    )
    found = 0
    for name in listed.stdout.splitlines():
        for number, phrase in check(name, (ROOT / name).read_text(errors="replace"), table):
            print(f'{name}:{number}: "{phrase}": write "{table[phrase]}"')
            found += 1
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
