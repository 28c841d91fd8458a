"""The type of `--format`.  It imports little, because `swarm-cli --help` needs it."""

from typing import Any

import click
from click.shell_completion import CompletionItem

FORMATS = ("table", "json", "yaml")
#: What others write, and what to write instead.
_OF_OTHERS = {
    "wide": "--wide shows all columns",
    "go-template": "write the template alone, such as '{{.Name}}'",
    "custom-columns": "write a template such as 'table {{.Name}}\\t{{.ID}}'",
}


class _OutputFormat(click.ParamType[str]):
    """`table`, `json`, `yaml`, a template, or `jsonpath=...`; kubectl's `name` is the template `{{.Name}}`."""

    name = "format"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """The format; a usage error says what to write instead."""
        text = str(value)
        if text in FORMATS:
            return text
        if text == "name":
            return "{{.Name}}"
        kind = text.partition("=")[0]
        if kind in _OF_OTHERS:
            self.fail(f"{kind!r} is not supported: {_OF_OTHERS[kind]}", param, ctx)
        if "{{" not in text and kind != "jsonpath":
            known = ", ".join((*FORMATS, "jsonpath=PATH"))
            self.fail(f"{text!r} is not one of {known} or a template such as '{{{{.Name}}}}'", param, ctx)
        from swarm_cli.errors import InputError
        from swarm_cli.render.document import json_path_of
        from swarm_cli.render.template import parse

        try:
            if json_path_of(text) is None:
                parse(text)
        except InputError as error:
            self.fail(str(error), param, ctx)
        return text

    def shell_complete(self, ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        """The words among the formats."""
        del ctx, param
        return [CompletionItem(word) for word in FORMATS if word.startswith(incomplete)]


OUTPUT_FORMAT = _OutputFormat()
