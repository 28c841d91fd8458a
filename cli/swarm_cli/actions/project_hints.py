"""Makes "did you mean" prefer the current project. The manager, which words that hint, does not know the project."""

import contextlib
import re

from swarm_api.client.errors import ClientError
from swarm_api.compose import ComposeError
from swarm_api.text.similar_names import closest

from swarm_cli.flags.object_names import CONFIG, NETWORK, SECRET, SERVICE, VOLUME
from swarm_cli.project_choice import ProjectChoice
from swarm_cli.session import Session

_KINDS = {kind.name: kind for kind in (SERVICE, NETWORK, VOLUME, SECRET, CONFIG)} | {"task": SERVICE}
_HINT = re.compile(rf"\b({'|'.join(_KINDS)}) '([^']+)'[^';]*; did you mean '([^']+)'\?")


def with_project_hint(session: Session, sentence: str) -> str:
    """Return the sentence with this project's object in place of a similar one of another."""
    if (found := _HINT.search(sentence)) is None:
        return sentence
    noun, written, suggested = found.groups()
    slot = ""
    if noun == "task" and "." in suggested and "." in written:
        written, dot, place = written.rpartition(".")
        suggested, slot = suggested.rpartition(".")[0], dot + place
    if written.startswith(f"{suggested.partition('_')[0]}_"):  # the user has named that stack
        return sentence
    with contextlib.suppress(ComposeError, ClientError):
        prefix = f"{session.stack or ProjectChoice().unchecked_stack()}_"
        names = list(_KINDS[noun].names(session.client))
        own = closest(written, (name.removeprefix(prefix) for name in names if name.startswith(prefix)))
        is_name_in_file = suggested not in names or prefix + suggested in names
        if own and not is_name_in_file:
            return sentence[: found.start(3)] + prefix + own + slot + sentence[found.end(3) :]
    return sentence
