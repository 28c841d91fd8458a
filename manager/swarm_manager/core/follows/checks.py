"""What is wrong with the settings of a follow, apart from its URL."""

import re
from collections.abc import Iterator
from pathlib import PurePosixPath

from swarm_api.defaults import BRANCH_VARIABLE, MAX_PREVIEWS
from swarm_api.follow_state_pb2 import FollowSpec
from swarm_api.naming import name_error

from swarm_manager.core.follows.settings import FOLDER, Gift, given_by

#: The volumes of a project's folders have only the first 29 characters of their stack's name. No two may share those.
MAX_PREVIEW_NAME_LENGTH = 28
_SHORTEST_LABEL = 8  # that must fit into a preview's name
_MAX_GIFTS = 32
_MAX_SPEC_BYTES = 64 * 1024  # it shares a commit with each deploy
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_NOT_IN_A_BRANCH = re.compile(r"^[-/.]|[\x00-\x20\x7f~^:?*\[\\]|\.\.|@\{|//|/\.|[/.]$|\.lock$")


def is_branch(name: str) -> bool:
    """Say whether git takes this as the name of a branch."""
    return not _NOT_IN_A_BRANCH.search(name)


def refusals(spec: FollowSpec) -> Iterator[str]:
    """Yield a sentence for each mistake."""
    if (error := name_error(spec.annotations.name, "stack")) is not None:
        yield error
    if spec.ByteSize() > _MAX_SPEC_BYTES:
        yield f"The settings may have {_MAX_SPEC_BYTES // 1024} KiB with all variables; put large values into secrets."
    if not is_branch(spec.branch):
        yield f"{spec.branch[:80]!r} is not the name of a branch; give one such as main."
    path = PurePosixPath(spec.path)
    if path.is_absolute() or ".." in path.parts or not spec.path.isprintable():
        yield f"The path {spec.path[:80]!r} is not within the repository; give one such as deploy/compose.yaml."
    for name, value in sorted(spec.variables.items()):
        if not _VARIABLE.fullmatch(name):
            yield f"{name[:80]!r} is not the name of a variable; use letters, digits and underscores."
        elif "\0" in value:
            yield f"The variable {name[:80]} has a null character, which no environment can hold; leave it out."
    if spec.HasField("previews"):
        yield from _refusals_of_previews(spec)


def _refusals_of_previews(spec: FollowSpec) -> Iterator[str]:
    pattern, longest = spec.previews.branches, MAX_PREVIEW_NAME_LENGTH - _SHORTEST_LABEL - 1
    if pattern.count("*") != 1 or not is_branch(pattern.replace("*", "x")):
        yield f"Previews need a pattern of branches with one *, and {pattern[:80]!r} is none; give one like preview/*."
    if spec.branch:
        yield "A follow has either one branch or a pattern of branches; leave one of them out."
    if len(spec.annotations.name) > longest:
        yield f"The name of previews may have {longest} characters, since each adds its branch; choose a shorter one."
    if spec.previews.limit > MAX_PREVIEWS:
        yield f"A follow can have at most {MAX_PREVIEWS} previews; give a lower limit."
    if BRANCH_VARIABLE in spec.variables:
        yield f"Each preview gets its own {BRANCH_VARIABLE}; leave that variable out."
    if len(spec.previews.allowed) > _MAX_GIFTS:
        yield f"Previews can be allowed at most {_MAX_GIFTS} things; allow fewer."
    for gift in given_by(spec):
        if not _is_well_formed(gift):
            yield (
                f"{f'{gift.kind}:{gift.name}'[:80]!r} cannot be allowed like this; write secret:NAME, config:NAME, "
                "network:NAME, volume:NAME[:rw] or folder:/PATH[:rw]."
            )


def _is_well_formed(gift: Gift) -> bool:
    if gift.kind == FOLDER:
        return gift.name.startswith("/") and gift.name.isprintable() and ":" not in gift.name
    kinds = ("volume",) if gift.is_writable else ("volume", "secret", "config", "network")
    return gift.kind in kinds and name_error(gift.name, gift.kind) is None
