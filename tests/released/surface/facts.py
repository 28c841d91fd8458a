"""The form of a surface, and what breaks it.

A fact is something that a program can use, with its traits: `flag swarm-cli logs --tail` has `value`. A later release
keeps every fact and every trait, and may add both. Traits that begin with `needs:` are demands on the caller, so for
them it is the other way round.
"""

from collections.abc import Iterator, Mapping

Fact = tuple[str, set[str]]
Surface = Mapping[str, set[str]]


def to_text(surface: Surface) -> str:
    """Write a line for each fact, with tabs before its traits."""
    return "".join("\t".join([name, *sorted(surface[name])]) + "\n" for name in sorted(surface))


def from_text(text: str) -> Surface:
    return {name: set(traits) for name, *traits in (line.split("\t") for line in text.splitlines())}


def breaks(released: Surface, present: Surface) -> Iterator[str]:
    """Yield a line for each change that a program written for the release could trip over."""
    for name, traits in released.items():
        if name not in present:
            yield f"{name} is gone"
            continue
        takes_anything = "needs:a-choice" not in present[name]
        may_go = ("needs:", "choice:") if takes_anything else "needs:"
        yield from (f"{name} lost {trait}" for trait in sorted(traits - present[name]) if not trait.startswith(may_go))
        yield from (f"{name} now {trait}" for trait in sorted(present[name] - traits) if trait.startswith("needs:"))
