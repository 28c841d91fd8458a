import "./nodes.css";
import { Containers } from "@proto/containers_pb";
import { Control, WaitDrainedResponse_Verdict as Verdict } from "@proto/control_pb";
import { Doctor } from "@proto/doctor_pb";
import { type Node, NodeSchema, ObjectKind } from "@proto/objects_pb";
import type { NodeRow, TaskRow } from "@proto/overview_pb";
import { NodeAvailability, NodeRole } from "@proto/types_pb";
import { useQuery } from "@/api/hooks";
import { may, nodes, services, tasksByNode } from "@/api/overview";
import { path } from "@/app/router";
import type { PageProps } from "@/app/routes";
import { LogView } from "@/logs/LogView";
import { ProblemList } from "@/repairs/ProblemList";
import {
  Ago,
  Badge,
  byName,
  Card,
  enumName,
  Inspect,
  Judged,
  Loaded,
  Notice,
  Page,
  serviceColour,
  Table,
  Tabs,
} from "@/ui";
import { LoadMeters } from "@/usage/LoadMeters";
import { useNodeLoads } from "@/usage/nodeLoads";
import { UsageCharts } from "@/usage/UsageCharts";
import { EventList } from "../events/EventList";
import { Checks } from "./Checks";
import { Moves, usePreview } from "./Consequences";
import { NodeActions } from "./NodeActions";
import { formatResources, NodeFacts } from "./NodeFacts";
import { NodeLabels } from "./NodeLabels";

const PARENTS: [string, string][] = [["Nodes", "/nodes"]];

export function NodePage({ name, tab }: PageProps) {
  const reading = useQuery(Control.method.getNode, { id: name, stale: true }, [ObjectKind.NODE]);
  const node = reading.data?.node;
  const row = node && nodes.value.get(node.id);
  if (!node || !row)
    return (
      <Page title={name} parents={PARENTS}>
        <Loaded reading={reading}>{() => null}</Loaded>
      </Page>
    );
  const role = (
    <Badge tone={row.leader ? "busy" : "neutral"}>{row.leader ? "leader" : enumName(NodeRole, row.role)}</Badge>
  );
  return (
    <Page
      title={row.name}
      parents={PARENTS}
      status={
        <>
          {role}
          <Judged judgement={row.judgement} />
        </>
      }
      summary={[row.address, formatResources(row.resources)].filter(Boolean).join(" · ")}
      actions={<NodeActions node={node} name={row.name} />}
    >
      <ProblemList about={(problem) => problem.nodeId === node.id} />
      {row.availability === NodeAvailability.DRAIN && (
        <>
          <DrainProgress id={node.id} />
          {may(Control.method.updateNode) && <DrainMoves node={node} />}
        </>
      )}
      <Tabs
        base={path("nodes", name)}
        current={tab}
        tabs={[
          ["", "Overview"],
          may(Doctor.method.checkNodes) && ["doctor", "Doctor"],
          may(Containers.method.readNodeLogs) && ["logs", "Logs"],
          ["events", "Events"],
          ["inspect", "Inspect"],
        ]}
      />
      <View node={node} row={row} tab={tab} />
    </Page>
  );
}

function View({ node, row, tab }: { node: Node; row: NodeRow; tab: string }) {
  switch (tab) {
    case "doctor":
      return <Checks nodeId={node.id} />;
    case "logs":
      return <LogView node={row.name} />;
    case "events":
      return <EventList filter={{ nodes: [node.id] }} />;
    case "inspect":
      return <Inspect schema={NodeSchema} message={node} />;
    default:
      return (
        <>
          <UsageCharts node={node.id} />
          <Card title="Tasks">
            <NodeTasks id={node.id} />
          </Card>
          <div class="columns">
            <Card title="Machine">
              <Load id={node.id} />
              <NodeFacts node={node} />
            </Card>
            <NodeLabels node={node} name={row.name} />
          </div>
        </>
      );
  }
}

function Load({ id }: { id: string }) {
  return <LoadMeters load={useNodeLoads().get(id)} />;
}

function DrainProgress({ id }: { id: string }) {
  const { data } = useQuery(Control.method.waitDrained, { id }, [ObjectKind.TASK, ObjectKind.NODE]);
  if (!data) return null;
  if (data.verdict === Verdict.DRAINED)
    return (
      <Notice tone="ok" title="The drain is complete">
        The node takes no tasks until it is activated.
      </Notice>
    );
  if (data.verdict === Verdict.BLOCKED)
    return (
      <Notice tone="warning" title="The drain leaves tasks without a node">
        {data.reason}
      </Notice>
    );
  return (
    <Notice tone="busy" title="The node is being drained">
      {data.reason}
    </Notice>
  );
}

function DrainMoves({ node: { id, spec } }: { node: Node }) {
  return <Moves nodeId={id} offers={usePreview({ updates: [{ id, spec }] }).data?.moves ?? []} />;
}

function NodeTasks({ id }: { id: string }) {
  const serviceOf = (task: TaskRow) => services.value.get(task.serviceId);
  const link = (task: TaskRow) => (
    <a class="swatch" style={serviceColour(serviceOf(task)?.name ?? "")} href={path("tasks", task.id)}>
      {task.name}
    </a>
  );
  return (
    <Table
      label="Tasks"
      rows={byName(tasksByNode.value.get(id) ?? [])}
      rowKey={(task) => task.id}
      columns={[
        { title: "Task", value: (task) => task.name, cell: link },
        {
          title: "State",
          value: (task) => task.judgement?.state ?? "",
          cell: ({ judgement }) => (
            <>
              <Judged judgement={judgement} />
              <small>{judgement?.reason}</small>
            </>
          ),
        },
        { title: "Since", cell: (task) => <Ago at={task.since} /> },
      ]}
    />
  );
}
