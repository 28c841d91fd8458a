"""Names the mistakes in YAML that an editor does not show, and that the parser's own words do not explain."""

import re

from swarm_api.files.user_text import odd_space_in

MAX_KEY_CHARACTERS = 1024  # as YAML has it for keys without `?`
LONG_KEY = f"a key is longer than {MAX_KEY_CHARACTERS} characters"

_TAB_IN_INDENTATION = re.compile(r"[ -]*\t")
_STRUCTURE = re.compile(r"[^:#'\"]*:?.?")  # of a line: its indentation, its key, and the space after that


def hidden_cause(text: str, line: int) -> tuple[int, str] | None:
    """Return the line and a description of what made the parser fail in this line, or None."""
    lines = text.split("\n")[:line]
    if _TAB_IN_INDENTATION.match(lines[-1]):
        return line, "the line is indented with a tab; YAML takes only spaces"
    if lines[-1].strip().find(":") > MAX_KEY_CHARACTERS:
        return line, LONG_KEY
    # The parser reads such a space as a letter, and may notice only in the next lines.
    for number in range(len(lines), max(len(lines) - 3, 0), -1):
        if problem := _odd_space_in_structure(lines[number - 1]):
            return number, problem
    return None


def _odd_space_in_structure(line: str) -> str | None:
    """Describe an odd space in a line's indentation or key, or right after the key."""
    structure = _STRUCTURE.match(line)
    return odd_space_in(structure[0]) if structure else None
