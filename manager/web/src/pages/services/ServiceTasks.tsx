import { Control } from "@proto/control_pb";
import { ObjectKind, type Task } from "@proto/objects_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { TaskState } from "@proto/types_pb";
import { useState } from "preact/hooks";
import { useQuery } from "@/api/hooks";
import { nodes, tasks, tasksByService } from "@/api/overview";
import { path } from "@/app/router";
import { Ago, Button, Card, enumName, Judged, Loaded, NodeLink, Status, Table } from "@/ui";
import { problemsFirst } from "./ServiceTable";

/** The past tasks of a larger service are read once, and only on request. */
const FOLLOWED_TASKS = 50;

/** The present tasks of these services, and why they do not run. */
export function PresentTasks({ services }: { services: ServiceRow[] }) {
  const rows = problemsFirst(services.flatMap((service) => tasksByService.value.get(service.id) ?? []));
  return (
    <Card title="Tasks">
      <Table
        label="Tasks"
        rows={rows}
        rowKey={(task) => task.id}
        filterable={rows.length > 10}
        columns={[
          {
            title: "Task",
            value: (task) => task.name,
            cell: (task) => <a href={path("tasks", task.name)}>{task.name}</a>,
          },
          {
            title: "State",
            value: (task) => task.judgement?.state ?? "",
            cell: (task) => <Judged judgement={task.judgement} />,
          },
          {
            title: "Node",
            value: (task) => nodes.value.get(task.nodeId)?.name ?? "",
            cell: (task) => <NodeLink id={task.nodeId} />,
          },
          { title: "Since", cell: (task) => <Ago at={task.since} /> },
          rows.some((task) => task.judgement?.reason) && {
            title: "Reason",
            value: (task) => task.judgement?.reason ?? "",
          },
        ]}
      />
    </Card>
  );
}

/** The tasks that have been replaced or have ended, the latest first. */
export function PastTasks({ row }: { row: ServiceRow }) {
  const [isAsked, setAsked] = useState(false);
  if (Number(row.progress?.wanted) <= FOLLOWED_TASKS)
    return <PastTaskTable key="live" row={row} kinds={[ObjectKind.TASK]} />;
  if (isAsked) return <PastTaskTable row={row} kinds={[]} />;
  return (
    <div>
      <Button onClick={() => setAsked(true)}>Show past tasks</Button>
    </div>
  );
}

function PastTaskTable({ row, kinds }: { row: ServiceRow; kinds: ObjectKind[] }) {
  const reading = useQuery(Control.method.listTasks, { serviceIds: [row.id], stale: true }, kinds);
  const endOf = (task: Task) => Number(task.status?.timestamp?.seconds ?? 0);
  const past = (reading.data?.tasks ?? []).filter(
    (task) => !tasks.value.has(task.id) && (task.status?.state ?? TaskState.NEW) > TaskState.RUNNING,
  );
  if (past.length === 0 && !reading.error) return null;
  return (
    <Card title="Past tasks">
      <Loaded reading={reading}>
        {() => (
          <Table
            label="Past tasks"
            rows={past.sort((left, right) => endOf(right) - endOf(left))}
            rowKey={(task) => task.id}
            columns={[
              { title: "Task", value: taskName, cell: (task) => <a href={path("tasks", task.id)}>{taskName(task)}</a> },
              {
                title: "State",
                cell: ({ status }) =>
                  status && (
                    <Status tone={status.err ? "error" : "neutral"}>{enumName(TaskState, status.state)}</Status>
                  ),
              },
              { title: "Node", cell: (task) => <NodeLink id={task.nodeId} /> },
              { title: "Ended", value: endOf, cell: (task) => <Ago at={task.status?.timestamp} /> },
              { title: "Image", cell: (task) => <code>{task.spec?.container?.image}</code> },
              { title: "Reason", value: ({ status }) => status?.err || status?.message || "" },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function taskName(task: Task): string {
  return `${task.serviceAnnotations?.name}.${task.slot || (nodes.value.get(task.nodeId)?.name ?? task.nodeId)}`;
}
