"""Stacks that follow a git repository."""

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
    text = ": ".join(filter(None, (label(FollowStatus.State, status.state), _commit(status))))
    return Cell(text, _COLORS.get(status.state, "yellow"))


def follow_table(status: FollowStatus) -> Table:
    """Return a line for each setting, and for the state."""
    follow, attempt = status.follow, status.follow.attempt
    state = f"{label(FollowStatus.State, status.state)}. {status.reason}"
    default_branch = f"{attempt.branch} (the repository's HEAD)" if attempt.branch else "the repository's HEAD"
    lines: dict[str, str | Cell] = {
        "Repository": follow.spec.url,
        "Branch": follow.spec.branch or default_branch,
        "Path": follow.spec.path,
        "Variables": ", ".join(status.variable_names),
        "Secret": follow.spec.secret,
        "Set up by": follow.set_up_by,
        "State": Cell(state, _COLORS.get(status.state, "yellow")),
        "Remedy": status.remedy.cli,
        "Last attempt": f"{_commit(status)} ({ago(attempt.started_at)})" if attempt.number else "",
    }
    table = Table([Column(""), Column("", may_wrap=True)], has_header=False)
    for title, value in lines.items():
        if value:
            table.add(f"{title}:", value)
    return table


def _commit(status: FollowStatus) -> str:
    return f"{status.follow.attempt.commit[:7]} {status.follow.attempt.subject}".strip()
