"""Stacks that follow a git repository."""

from swarm_api.defaults import PREVIEWS
from swarm_api.follow_state_pb2 import FollowAttempt
from swarm_api.stack_follows_pb2 import FollowStatus
from swarm_api.text.enums import label

from swarm_cli.render.text import Cell, Column, Table
from swarm_cli.render.units import ago

_COLORS = {
    FollowStatus.STATE_CURRENT: "green",
    FollowStatus.STATE_FAILED: "red",
    FollowStatus.STATE_UNREACHABLE: "red",
}


def follow_cell(status: FollowStatus) -> Cell:
    """Return the state and the last commit: `current: 1a2b3c4 Add coupons`."""
    return _cell(status.state, status.follow.attempt)


def _cell(state: "FollowStatus.State.ValueType", attempt: FollowAttempt) -> Cell:
    text = ": ".join(filter(None, (label(FollowStatus.State, state), _commit(attempt))))
    return Cell(text, _COLORS.get(state, "yellow"))


def follow_table(status: FollowStatus) -> Table:
    """Return a line for each setting, and for the state."""
    follow, attempt = status.follow, status.follow.attempt
    state = f"{label(FollowStatus.State, status.state)}. {status.reason}"
    default_branch = f"{attempt.branch} (the repository's HEAD)" if attempt.branch else "the repository's HEAD"
    previews = follow.spec.previews
    lines: dict[str, str | Cell] = {
        "Repository": follow.spec.url,
        "Branch": previews.branches or follow.spec.branch or default_branch,
        "Previews": previews.branches and f"at most {previews.limit or PREVIEWS}",
        "Allowed": ", ".join(previews.allowed),
        "Preview of": follow.preview.of,
        "Path": follow.spec.path,
        "Variables": ", ".join(status.variable_names),
        "Secret": follow.spec.secret,
        "Set up by": follow.set_up_by,
        "State": Cell(state, _COLORS.get(status.state, "yellow")),
        "Remedy": status.remedy.cli,
        "Last attempt": f"{_commit(attempt)} ({ago(attempt.started_at)})" if attempt.number else "",
    }
    table = Table([Column(""), Column("", may_wrap=True)], has_header=False)
    for title, value in lines.items():
        if value:
            table.add(f"{title}:", value)
    return table


def preview_table(status: FollowStatus) -> Table:
    """Return a row for each preview of a follow, and for each matching branch that has none."""
    table = Table([Column("BRANCH"), Column("STACK"), Column("STATE", may_wrap=True)])
    for preview in status.previews:
        table.add(preview.branch, preview.stack, _cell(preview.state, preview.attempt))
    for skipped in status.follow.skipped:
        table.add(skipped.branch, "", Cell(skipped.reason, "yellow"))
    if unnamed := status.follow.skipped_count - len(status.follow.skipped):
        table.add(f"and {unnamed} more", "", "")
    return table


def _commit(attempt: FollowAttempt) -> str:
    return f"{attempt.commit[:7]} {attempt.subject}".strip()
