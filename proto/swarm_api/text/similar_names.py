"""The name that someone meant who wrote another."""

from collections.abc import Iterable
from itertools import islice

_SIMILARITY = 0.7  # `restart` and `create` have 0.62
_COMPARED = 1000  # a long list must not hold up its caller


def closest(written: str, known: Iterable[str]) -> str:
    """The most similar of the known names; empty when none is similar.

    `web` also means `shop_web`, the service web of a stack, and `--env` means `--env-add`, not `--env-rm`.
    """
    import difflib  # not above: every command imports this module, and few have a typing error

    names = {name: name for name in islice(known, _COMPARED)}
    if (adding := f"{written}-add") in names:
        return adding
    names = {name.partition("_")[2]: name for name in names if "_" in name} | names
    swapped = [text for text in names if sorted(text) == sorted(written)]  # `wbe`, which is too short to be similar
    found = swapped or difflib.get_close_matches(written, names, n=1, cutoff=_SIMILARITY)
    return names[found[0]] if found else ""


def did_you_mean(written: str, known: Iterable[str]) -> str:
    """`; did you mean 'web'?`, to end a sentence with; empty when no known name is similar."""
    name = closest(written, known)
    return f"; did you mean {name!r}?" if name else ""
