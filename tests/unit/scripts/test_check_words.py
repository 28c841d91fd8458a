"""The check of words reads code, messages and pages, and leaves comments, docstrings and the names of tests alone."""

import pytest

from scripts.check_words import check

TABLE = {"colour": "color"}


@pytest.mark.parametrize(
    ("name", "source"),
    [
        ("a.py", "size = 1  # the colour is red"),
        ("a.py", '"""A module.\n\nThe colour is red.\n"""'),
        ("a.py", 'class A:\n    async def b(self):\n        """The colour is red."""'),
        ("a.py", "def test_the_colour_is_red(): ..."),
        ("a.toml", 'test = "tests/test_a.py::test_the_colour_is_red"  # the colour is red'),
        ("a.proto", "int32 size = 1; // the colour is red"),
        ("a.tsx", "/**\n * The colour is red.\n */"),
        ("scripts/a", "#!/bin/bash\n# the colour is red"),
        ("scripts/a", '#!/usr/bin/env python3\n"""The colour is red."""'),
    ],
)
def test_comments_docstrings_and_names_of_tests_are_left_alone(name, source):
    assert check(name, source, TABLE) == []


@pytest.mark.parametrize(
    ("name", "source"),
    [
        ("a.py", '"""The colour\nis red."""\nthe_colour = 1'),
        ("a.py", '# the colour\n\nprint("task # 1 has a colour now")'),
        ("a.py", 'HELP = """\n\n# The colour is red.\n"""'),
        ("a.py", "\n\ndef latest_colour(): ..."),
        ("a.md", "\n\n# The colour is red"),
        ("CONTRIBUTING.md", "\n\nThe colour is red.\n\n## Words to avoid\n\n| colour | color |"),
        ("a.ts", '/* the\ncolour */\nsay("a // has a colour now");'),
        ("a.tsx", "\n\n<p>https://example.com has a colour now</p>"),
        ("scripts/a", '#!/bin/bash\n\n[ $# = 0 ] || echo "task # 1 has a colour now"'),
    ],
)
def test_other_names_messages_and_pages_are_checked(name, source):
    assert check(name, source, TABLE) == [(3, "colour")]
