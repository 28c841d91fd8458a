"""The examples for the Python client run in order, and print what their page says."""

import re
from pathlib import Path

import pytest

from tests import manual

pytestmark = pytest.mark.long


@pytest.mark.usefixtures("cluster")
def test_the_examples_print_what_the_page_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (compose_file,) = re.findall(r"cat > compose.yaml <<'END'\n(.*?)END", manual.read("start/tutorial.md"), re.DOTALL)
    (tmp_path / "compose.yaml").write_text(compose_file)
    monkeypatch.chdir(tmp_path)
    page = manual.read("reference/python.md")
    examples = re.findall(r"```python\n(.*?)```\s+```text\n(.*?)```", page, re.DOTALL)
    assert len(examples) == page.count("```python") > 0
    names: dict[str, object] = {}
    for code, printed in examples:
        exec(code, names)
        assert capsys.readouterr().out == printed, code
