"""How `swarm-cli X` differs from `swarm-cli compose X`. Both run the same code, with one of these forms."""

from typing import NamedTuple


class Form(NamedTuple):
    """What depends on whether a command came after the word `compose`."""

    until: str  #: what `start`, `restart` and `scale` wait for, as in `Wait`
    keeps_finished: bool  #: an unchanged one-shot that has finished is left alone, unless it is named
    needs_deployed: bool  #: a project or service that is not deployed is an error
    needs_project: bool  #: a name never means another service or task of the cluster, even without a compose file


SHORT = Form(until="", keeps_finished=True, needs_deployed=True, needs_project=False)
COMPOSE = Form(until="started", keeps_finished=False, needs_deployed=False, needs_project=True)
