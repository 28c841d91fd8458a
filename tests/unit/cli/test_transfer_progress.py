"""A long copy or restore says how far it is, and only to a person."""

import sys
from itertools import count

import click
import pytest
from swarm_cli.render.transfer import with_progress


@pytest.mark.parametrize(("is_terminal", "said"), [(True, "Sent 2 KiB\nSent 4 KiB\n"), (False, "")])
def test_progress_is_shown_every_few_seconds(capsys, monkeypatch, is_terminal, said):
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
    chunks = [bytes(1024)] * 4
    assert list(with_progress(chunks, "Sent", len, count().__next__)) == chunks
    assert click.unstyle(capsys.readouterr().err) == said
