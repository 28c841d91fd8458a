import "./cluster.css";
import { type Judgement, type NodeRow, Severity } from "@proto/overview_pb";
import { NodeRole, NodeState } from "@proto/types_pb";
import { Rocket } from "lucide-preact";
import { cluster, interruptedAt, may, nodes, problems, services, tasks } from "@/api/overview";
import { ProblemList } from "@/repairs/ProblemList";
import { Button, Notice, Page, Status } from "@/ui";
import { NewerImagesSummary } from "../images/NewerImages";
import { AllPauses } from "../routes/pauses";
import { NodeMap } from "./NodeMap";

export function ClusterPage() {
  const hasNoProblems = problems.value?.problems.length === 0 && interruptedAt.value === undefined;
  const mayDeploy = may({ name: "DeployStack" });
  return (
    <Page
      title="Cluster"
      status={hasNoProblems && <Conclusion />}
      summary={`${cluster.value?.name} · Raftswarm ${cluster.value?.version}`}
      actions={
        mayDeploy && (
          <Button kind="primary" icon={Rocket} href="/deploy">
            Deploy a stack
          </Button>
        )
      }
    >
      <ProblemList />
      <AllPauses />
      <NewerImagesSummary />
      <Totals />
      {services.value.size === 0 && mayDeploy && (
        <Notice title="Nothing runs here yet">
          <a href="/deploy">Paste a compose file</a>, or run <code>swarm-cli up</code> in its folder.
        </Notice>
      )}
      <NodeMap />
    </Page>
  );
}

/** A service may have failed without a problem, as after a deploy with a wrong port. */
function Conclusion() {
  const rows = [...services.value.values()];
  const troubled = rows.find(({ judgement }) => (judgement?.severity ?? Severity.NONE) >= Severity.WARNING);
  if (troubled) {
    return (
      <Status tone="warning" title={troubled.judgement?.reason}>
        {troubled.name}: {troubled.judgement?.state}
      </Status>
    );
  }
  return <Status tone="ok">No problems</Status>;
}

function Totals() {
  const allNodes = [...nodes.value.values()];
  const managers = allNodes.filter((node) => node.role === NodeRole.MANAGER);
  const isUp = (node: NodeRow) => node.state === NodeState.READY && node.judgement?.state !== "unreachable";
  const isWell = (row: { judgement?: Judgement }) => row.judgement?.severity === Severity.OK;
  const activeServices = [...services.value.values()].filter(
    (service) => service.judgement?.severity !== Severity.NONE,
  );
  const activeTasks = [...tasks.value.values()].filter((task) => task.judgement?.severity !== Severity.NONE);
  // A task and its replacement share a name, and count as one.
  const taskNames = [...new Set(activeTasks.map(({ name }) => name))];
  const runningNames = new Set(activeTasks.filter(isWell).map(({ name }) => name));
  return (
    <div class="totals">
      <Total label="Nodes up" href="/nodes" rows={allNodes} counts={isUp} />
      <Total label="Managers up" href="/nodes?filter=manager" rows={managers} counts={isUp} />
      <Total label="Services healthy" href="/services" rows={activeServices} counts={isWell} />
      <Total label="Tasks running" href="/services" rows={taskNames} counts={(name) => runningNames.has(name)} />
    </div>
  );
}

function Total<Row>({
  label,
  href,
  rows,
  counts,
}: {
  label: string;
  href: string;
  rows: Row[];
  counts: (row: Row) => boolean;
}) {
  return (
    <a href={href}>
      {label}
      <span>
        <b>{rows.filter(counts).length.toLocaleString("en")}</b> of {rows.length.toLocaleString("en")}
      </span>
    </a>
  );
}
