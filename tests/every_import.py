"""Imports all that some packages can import, and prints what fails: python every_import.py PACKAGE... < FOREIGN

Each module is imported, and each of its import statements is run, also those in functions. A module that imports by
name may have the names anywhere in its text, so each of its strings is tried whose first part is one of the packages,
or a word of FOREIGN: the modules that another environment has.
"""

import ast
import importlib.util
import re
import sys
from collections.abc import Iterator
from pathlib import Path

DOTTED_NAME = re.compile(r"(\w+)(\.\w+)*(:\w+)?")
IMPORTS_BY_NAME = re.compile(r"\b(import_module|__import__|deferred|resolve_name|run_module)\b")


def modules(package: str) -> Iterator[tuple[str, Path]]:
    (folder,) = map(Path, importlib.util.find_spec(package).submodule_search_locations)
    for file in sorted(folder.rglob("*.py")):
        name = ".".join(file.relative_to(folder.parent).with_suffix("").parts)
        yield name.removesuffix(".__init__"), file


def nodes_that_run(node: ast.AST) -> Iterator[ast.AST]:
    yield node
    condition = ast.unparse(node.test) if isinstance(node, ast.If) else ""
    if condition.endswith("TYPE_CHECKING"):
        children = node.orelse
    elif condition.startswith("sys.version_info"):
        children = node.body if eval(condition) else node.orelse
    else:
        children = ast.iter_child_nodes(node)
    for child in children:
        yield from nodes_that_run(child)


def statements(module: str, file: Path, own: set[str], foreign: set[str]) -> Iterator[tuple[int, str]]:
    """Yield the line and the statement of each import that the module can make."""
    if file.stem != "__main__":  # it would run
        yield 1, f"import {module}"
    text = file.read_text()
    imports_by_name = IMPORTS_BY_NAME.search(text)
    for node in nodes_that_run(ast.parse(text)):
        if isinstance(node, ast.Import | ast.ImportFrom):
            yield node.lineno, ast.unparse(node)
        elif imports_by_name and isinstance(node, ast.Constant) and (name := DOTTED_NAME.fullmatch(str(node.value))):
            if name[1] in own:
                yield node.lineno, f"import pkgutil; pkgutil.resolve_name({node.value!r})"
            elif name[1] in foreign:  # the rest may be no module, as in the option `grpc.keepalive_time_ms`
                yield node.lineno, f"import {name[1]}"


def main() -> None:
    packages = sys.argv[1:]
    foreign = set(sys.stdin.read().split())
    for package in packages:
        for module, file in modules(package):
            parent = module if file.stem == "__init__" else module.rpartition(".")[0]
            for line, statement in statements(module, file, set(packages), foreign):
                try:
                    exec(statement, {"__package__": parent})
                except (ImportError, AttributeError) as error:
                    print(f"{module}:{line}: {error}")


if __name__ == "__main__":
    main()
