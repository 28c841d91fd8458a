"""What a deploy changes or would change, and the revisions of a stack."""

from collections.abc import Iterator, Sequence

from swarm_api.control_pb2 import StackChange, TaskChange
from swarm_api.objects_pb2 import ObjectKind, StackRevision
from swarm_api.syntax.field_names import key_of
from swarm_api.text.enums import label

from swarm_cli.render.output import echo, one_line
from swarm_cli.render.text import Cell, Column, Table, plain_lines, print_table
from swarm_cli.render.units import ago

_COLORS = {
    StackChange.ACTION_CREATED: "green",
    StackChange.ACTION_UPDATED: "yellow",
    StackChange.ACTION_RECREATED: "yellow",
    StackChange.ACTION_REMOVED: "red",
}
_NOT_DONE = {
    StackChange.ACTION_CREATED: "Would create",
    StackChange.ACTION_UPDATED: "Would update",
    StackChange.ACTION_RECREATED: "Would recreate",
    StackChange.ACTION_REMOVED: "Would remove",
}


def show_changes(changes: Sequence[StackChange]) -> None:
    """Print a line for each change: `Updated  service  demo_web  image`."""
    print_table(_change_table(changes, is_done=True))


def show_plan(changes: Sequence[StackChange]) -> None:
    """Print the changes of a dry run, each with its fields and its tasks."""
    for change, line in zip(changes, plain_lines(_change_table(changes, is_done=False)), strict=True):
        echo(line, color=_COLORS.get(change.action))
        details = (*_field_lines(change), *(_task_line(change.name, task) for task in change.tasks))
        echo("".join(f"    {one_line(detail)}\n" for detail in details), nl=False)


def _change_table(changes: Sequence[StackChange], *, is_done: bool) -> Table:
    table = Table([Column(""), Column(""), Column(""), Column("", may_wrap=True)], has_header=False)
    for change in changes:
        done = label(StackChange.Action, change.action).capitalize()
        action = Cell(done if is_done else _NOT_DONE.get(change.action, done), _COLORS.get(change.action, "dim"))
        is_service = change.kind == ObjectKind.OBJECT_KIND_SERVICE
        changed = _changed_keys(change.changed) if is_service else change.changed
        if change.deferred:
            action, changed = Cell("Removing", "yellow"), "it runs until the new release can take over"
        table.add(action, label(ObjectKind, change.kind), change.shown_name or change.name, changed)
    return table


def _changed_keys(fields: str) -> str:
    """Name the changed fields of a service by their keys in a compose file. Another digest has no key."""
    keys = [key_of(field) for field in fields.split(", ")]
    if "image" in keys:
        return ", ".join(key for key in keys if key != "image_pin")
    return ", ".join("new image" if key == "image_pin" else key for key in keys)


def _field_lines(change: StackChange) -> Iterator[str]:
    for field in change.fields:
        was = f"{', '.join(field.removed) or '(none)'} -> " if change.HasField("before") else ""
        yield f"{field.key}: {was}{', '.join(field.added) or '(none)'}"


def _task_line(service: str, task: TaskChange) -> str:
    line = f"{label(TaskChange.Action, task.action)} {service}.{task.slot or task.node}"
    if task.slot and task.node:
        line += f" away from {task.node}" if task.action == TaskChange.ACTION_MOVE else f" (now on {task.node})"
    return f"{line}; it would wait: {task.waits_for}" if task.waits_for else line


def history_table(revisions: Sequence[StackRevision]) -> Table:
    """A line for each revision; the first is the current one."""
    columns = [Column("REVISION"), Column("CREATED"), Column("BY", rank=1), Column("OUTCOME")]
    table = Table([*columns, Column("CHANGES", may_wrap=True)])
    for one in revisions:
        number = Cell(str(one.number)) if table.rows else Cell(f"{one.number} (current)", "green")
        changes = "; ".join(filter(None, (one.commit, one.summary)))
        table.add(number, ago(one.created_at), one.changed_by, _outcome(one), changes, of=one)
    return table


def _outcome(revision: StackRevision) -> Cell:
    if revision.outcome == StackRevision.OUTCOME_FAILED:
        return Cell(f"failed ({revision.failed_service})", "red")
    return Cell(label(StackRevision.Outcome, revision.outcome))
