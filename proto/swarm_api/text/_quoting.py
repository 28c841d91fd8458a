"""Users' text in a sentence, and in a command that they are to type."""

import re

_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_SPECIAL = re.compile(r"[^\w@%+=:,./\x80-\U0010ffff-]")


def on_one_line(text: str) -> str:
    """Return the text with its line breaks as escapes, so that no part of it passes for a line of ours."""
    return text.replace("\r", "\\r").replace("\n", "\\n")


def shell_word(text: str) -> str:
    """Return what a shell reads as this one word. It has backslashes, since our sentences put commands in quotes."""
    return _SPECIAL.sub(lambda found: _escaped(found[0]), text)


def _escaped(character: str) -> str:
    return f"$'\\x{ord(character):02x}'" if _CONTROL.match(character) else f"\\{character}"
