import "./nodes.css";
import { Control } from "@proto/control_pb";
import { Doctor } from "@proto/doctor_pb";
import type { NodeRow } from "@proto/overview_pb";
import { NodeRole } from "@proto/types_pb";
import { Plus, Stethoscope } from "lucide-preact";
import { may, nodes, tasksByNode } from "@/api/overview";
import { ProblemList } from "@/repairs/ProblemList";
import { Badge, byName, counted, Dialog, DialogButton, enumName, Judged, NodeLink, Page, Table } from "@/ui";
import { LoadMeters } from "@/usage/LoadMeters";
import { useNodeLoads } from "@/usage/nodeLoads";
import { Checks } from "./Checks";
import { JoinDialog } from "./JoinDialog";
import { formatResources } from "./NodeFacts";

export function NodesPage() {
  const rows = byName(nodes.value.values());
  const loads = useNodeLoads();
  const managers = rows.filter((node) => node.role === NodeRole.MANAGER).length;
  const role = (node: NodeRow) => enumName(NodeRole, node.role);
  return (
    <Page
      title="Nodes"
      summary={`${counted(managers, "manager")} · ${counted(rows.length - managers, "worker")}`}
      actions={<Actions />}
    >
      <ProblemList brief about={(problem) => problem.nodeId !== ""} />
      <Table
        label="Nodes"
        filterable
        rows={rows}
        rowKey={(node) => node.id}
        columns={[
          { title: "Name", value: (node) => node.name, cell: (node) => <NodeLink id={node.id} /> },
          {
            title: "State",
            value: (node) => node.judgement?.state ?? "",
            cell: (node) => <Judged judgement={node.judgement} />,
          },
          {
            title: "Role",
            value: role,
            cell: (node) => (
              <>
                {role(node)} {node.leader && <Badge tone="busy">leader</Badge>}
              </>
            ),
          },
          { title: "Address", value: (node) => node.address },
          { title: "Size", value: (node) => formatResources(node.resources) },
          {
            title: "Load",
            value: (node) => loads.get(node.id)?.usedMillicpus ?? 0,
            cell: (node) => (
              <div class="node-load">
                <LoadMeters load={loads.get(node.id)} />
              </div>
            ),
          },
          { title: "Tasks", kind: "number", value: (node) => tasksByNode.value.get(node.id)?.length ?? 0 },
        ]}
      />
    </Page>
  );
}

function Actions() {
  return (
    <>
      {may(Doctor.method.checkNodes) && (
        <DialogButton label="Check all nodes" icon={Stethoscope}>
          {(close) => (
            <Dialog wide title="Doctor" onClose={close}>
              <Checks />
            </Dialog>
          )}
        </DialogButton>
      )}
      {may(Control.method.getJoinTokens) && (
        <DialogButton label="Add a node" kind="primary" icon={Plus}>
          {(close) => <JoinDialog onClose={close} />}
        </DialogButton>
      )}
    </>
  );
}
