import type { Task } from "@proto/objects_pb";
import { path } from "@/app/router";
import { Ago, Badge, Judged, NodeLink, Table } from "@/ui";
import { exitCodeOf, judgementOf } from "./taskFacts";

/** The tasks that a slot has had. */
export function Attempts({ attempts, shownId }: { attempts: Task[]; shownId: string }) {
  const link = ({ id }: Task) => (
    <span class="nowrap">
      <a class="mono" href={path("tasks", id)}>
        {id.slice(0, 12)}
      </a>{" "}
      {id === shownId && <Badge>shown</Badge>}
    </span>
  );
  return (
    <Table
      label="Attempts"
      rows={attempts}
      rowKey={(task) => task.id}
      columns={[
        { title: "Task", cell: link },
        { title: "State", cell: (task) => <Judged judgement={judgementOf(task)} /> },
        { title: "Since", cell: (task) => <Ago at={task.status?.timestamp} /> },
        { title: "Node", cell: (task) => <NodeLink id={task.nodeId} /> },
        { title: "Image", cell: (task) => task.spec?.container?.image },
        { title: "Exit code", cell: exitCodeOf },
        { title: "Reason", cell: (task) => task.status?.err },
      ]}
    />
  );
}
