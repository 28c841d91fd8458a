"""What is wrong with the settings of a follow, apart from its URL."""

import re
from collections.abc import Iterator
from pathlib import PurePosixPath

from swarm_api.follow_state_pb2 import FollowSpec
from swarm_api.naming import name_error

_MAX_SPEC_BYTES = 64 * 1024  # it shares a commit with each deploy
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")
_NOT_IN_A_BRANCH = re.compile(r"^[-/.]|[\x00-\x20\x7f~^:?*\[\\]|\.\.|@\{|//|/\.|[/.]$|\.lock$")


def refusals(spec: FollowSpec) -> Iterator[str]:
    """Yield a sentence for each mistake."""
    if (error := name_error(spec.annotations.name, "stack")) is not None:
        yield error
    if spec.ByteSize() > _MAX_SPEC_BYTES:
        yield f"The settings may have {_MAX_SPEC_BYTES // 1024} KiB with all variables; put large values into secrets."
    if _NOT_IN_A_BRANCH.search(spec.branch):
        yield f"{spec.branch[:80]!r} is not the name of a branch; give one such as main."
    path = PurePosixPath(spec.path)
    if path.is_absolute() or ".." in path.parts or not spec.path.isprintable():
        yield f"The path {spec.path[:80]!r} is not within the repository; give one such as deploy/compose.yaml."
    for name, value in sorted(spec.variables.items()):
        if not _VARIABLE.fullmatch(name):
            yield f"{name[:80]!r} is not the name of a variable; use letters, digits and underscores."
        elif "\0" in value:
            yield f"The variable {name[:80]} has a null character, which no environment can hold; leave it out."
