"""Messages of the API as one JSON or YAML document, or as a template says."""

import re
from functools import cache
from typing import TYPE_CHECKING, Any

from google.protobuf.message import Message
from swarm_api.text.plain_data import to_data

from swarm_cli.render.output import as_json, echo, is_printable, printable
from swarm_cli.render.template import is_template, parse, print_with, scope_of

if TYPE_CHECKING:
    from swarm_cli.render.json_path import JsonPathTemplate


@cache
def json_path_of(form: str) -> "JsonPathTemplate | None":
    """The template of the format `jsonpath=...`; None for other formats.  InputError says what is wrong with it."""
    kind, _, text = form.partition("=")
    if kind != "jsonpath":
        return None
    from swarm_cli.render.json_path import JsonPathTemplate

    return JsonPathTemplate(text)


def print_document(message: Message | list[Message] | Any, form: str) -> None:
    """Print one document (`form`: json or yaml) to standard output; with a template, a line for each object."""
    if is_template(form):
        print_with(form, map(scope_of, message if isinstance(message, list) else [message]))
        return
    echo(format_document(to_data(message), form), nl=False)


def format_item(data: Any, form: str) -> str:
    """One of many documents, with a newline: a line of JSON, YAML after `---`, or a line as a template says."""
    if is_template(form):
        return printable(parse(form).apply(scope_of(data))) + "\n"
    if json_path_of(form):
        return format_document(data, form)
    return as_json(data) + "\n" if form == "json" else f"---\n{format_document(data, form)}"


def format_document(data: Any, form: str) -> str:
    """Plain data as text that ends with a newline."""
    if template := json_path_of(form):
        return printable(template.apply(data)).removesuffix("\n") + "\n"
    if form == "json":
        return as_json(data, indent=2) + "\n"
    import yaml

    class Dumper(yaml.SafeDumper):
        """Also quotes text that only YAML 1.2, and so a compose file, takes for a number."""

    number = re.compile(r"[-+]?(0o[0-7_]+|(\d[\d_]*(\.[\d_]*)?|\.\d+)([eE][-+]?\d+)?)$")
    Dumper.add_implicit_resolver("tag:yaml.org,2002:float", number, list("+-.0123456789"))
    text = yaml.dump(data, Dumper=Dumper, sort_keys=False, allow_unicode=True, width=120)
    if is_printable(text):
        return text
    return yaml.dump(data, Dumper=Dumper, sort_keys=False, width=120)  # escapes all but ASCII
