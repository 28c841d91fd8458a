import {
  Control,
  type DeployStackResponse,
  type ServiceProgress,
  StackChange_Action,
  ServiceProgress_Verdict as Verdict,
  type WaitServicesResponse,
} from "@proto/control_pb";
import { ObjectKind, StackRevision_Outcome, UpdateStatus_State as State } from "@proto/objects_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { useRef } from "preact/hooks";
import { call } from "@/api/calls";
import { useQuery, useReading } from "@/api/hooks";
import { may, problems, services } from "@/api/overview";
import { path } from "@/app/router";
import { LastLines } from "@/logs/LastLines";
import { ProblemList } from "@/repairs/ProblemList";
import { Button, Card, Judged, Loaded, Notice, ServiceLink, Table } from "@/ui";
import { OwnRoutes } from "../routes/listing";
import { Ports } from "../services/Ports";
import { taskCount } from "../services/taskCount";
import { UpdateNotice } from "../services/UpdateNotice";
import { servicesByStack } from "../stacks/members";
import type { Base } from "./drafts";

const FAILURES = [Verdict.FAILED, Verdict.UPDATE_PAUSED, Verdict.ROLLED_BACK, Verdict.REMOVED];
const LOGS_SHOWN = 3;

interface ProgressProps {
  /** This deploy. */
  base: Base;
  plan?: DeployStackResponse;
  result: DeployStackResponse;
}

/** The services of a deploy on their way to the manager's verdict. */
export function Progress({ base, plan, result }: ProgressProps) {
  const { stack } = base;
  const ids = result.changes
    .filter(({ kind, action }) => kind === ObjectKind.SERVICE && action !== StackChange_Action.REMOVED)
    .map(({ id }) => id);
  const rows = ids.flatMap((id) => services.value.get(id) ?? []);
  const reading = useVerdicts(ids, result.version);
  const newWarnings = result.warnings.filter((warning) => !plan?.warnings.includes(warning));
  return (
    <Card title="Progress" actions={<Button href={path("stacks", stack)}>Open the stack</Button>}>
      <Loaded reading={reading}>{(verdicts) => <Outcome base={base} verdicts={verdicts} />}</Loaded>
      {newWarnings.length > 0 && <Notice tone="warning">{newWarnings.join("\n")}</Notice>}
      <ProblemList about={(problem) => ids.includes(problem.serviceId)} />
      {tellingTasks(reading.data).map((task) => (
        <LastLines key={task} task={task} />
      ))}
      {rows.map((row) => (
        <UpdateNotice key={row.id} row={row} />
      ))}
      <Table
        label="Services"
        rows={rows}
        rowKey={(row) => row.id}
        columns={[
          { title: "Service", cell: (row) => <ServiceLink name={row.name} /> },
          {
            title: "State",
            cell: (row) => (
              <>
                <Judged judgement={row.judgement} />
                <small>{reasonOf(row, reading.data?.progress[row.id])}</small>
              </>
            ),
          },
          { title: "Tasks", cell: taskCount },
          { title: "Ports", cell: (row) => <Ports services={[row]} /> },
        ]}
      />
      <OwnRoutes owner="stack" name={stack} />
    </Card>
  );
}

/** Once a user has replaced the deploy, its reason no longer describes the service. */
function reasonOf(row: ServiceRow, ofDeploy?: ServiceProgress): string | undefined {
  return (ofDeploy?.superseded ? row.progress : ofDeploy)?.reason;
}

/** Return the tasks whose logs the manager points to, except for services that merely start. */
function tellingTasks(verdicts?: WaitServicesResponse): string[] {
  const troubled = new Set(problems.value?.problems.map(({ serviceId }) => serviceId));
  const tasks = Object.entries(verdicts?.progress ?? {})
    .filter(([id, { verdict }]) => FAILURES.includes(verdict) || troubled.has(id))
    .filter(([id]) => may({ name: "ReadLogs" }, services.value.get(id)?.name))
    .flatMap(([, { logTaskId }]) => logTaskId || []);
  return [...new Set(tasks)].slice(0, LOGS_SHOWN);
}

/** Follow the verdicts on the write of this version. The manager holds each call until it has something new to say. */
function useVerdicts(ids: string[], version: bigint) {
  const since = useRef(0n);
  return useReading<WaitServicesResponse>([version, ...ids].join(), async (signal, show) => {
    for (let seenDigest = "none"; !signal.aborted;) {
      const data = await call(
        Control.method.waitServices,
        { services: ids, seenDigest, sinceVersion: version || since.current },
        signal,
      );
      since.current ||= data.version; // a deploy that changes nothing has no version
      seenDigest = data.digest;
      show({ data });
    }
  });
}

/** How the deploy has fared or, once a user has replaced it, what came later. */
function Outcome({ base: { stack, version }, verdicts }: { base: Base; verdicts: WaitServicesResponse }) {
  const history = useQuery(Control.method.getStackHistory, { id: stack, stale: true }, [
    ObjectKind.STACK,
    ObjectKind.TASK,
  ]);
  const latest = history.data?.revisions[0];
  const later = latest && latest.version > version ? latest : undefined;
  const own = Object.values(verdicts.progress);
  const rows = servicesByStack.value.get(stack) ?? [];
  const isReplaced = rows.length > 0 && (later !== undefined || own.some(({ superseded }) => superseded));
  const all = (isReplaced ? rows.flatMap((row) => row.progress ?? []) : own).map(({ verdict }) => verdict);
  const waiting = all.filter((verdict) => verdict === Verdict.WAITING).length;
  // Between two crashes, a service has converged.
  const hasFailedLater = !later && latest?.outcome === StackRevision_Outcome.FAILED;
  if (all.some((verdict) => FAILURES.includes(verdict)) || (hasFailedLater && !isReplaced))
    return <Notice tone="error" title={`Not all of ${stack} runs as it was deployed`} />;
  if (waiting > 0)
    return (
      <Notice tone="busy" title={`Services to wait for: ${waiting} of ${all.length}`}>
        The deploy goes on if you leave this page.
      </Notice>
    );
  if (!isReplaced) return <Notice tone="ok" title={`${stack} is deployed`} />;
  const isRolledBack = later?.restores || rows.some(({ update }) => update?.state === State.ROLLBACK_COMPLETED);
  return <Notice tone="ok" title={`${stack} was ${isRolledBack ? "rolled back" : "changed again"}, and runs`} />;
}
