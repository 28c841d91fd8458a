import { timestampMs } from "@bufbuild/protobuf/wkt";
import { Control } from "@proto/control_pb";
import { ObjectKind, ScheduledRun_Outcome as Outcome, type ScheduledRun, type Service } from "@proto/objects_pb";
import { useQuery } from "@/api/hooks";
import { path } from "@/app/router";
import { Ago, Card, Empty, ErrorNotice, enumName, formatDuration, Status, Table, type Tone } from "@/ui";
import { taskName } from "../services/ServiceTasks";

const TONES: Partial<Record<Outcome, Tone>> = {
  [Outcome.RUNNING]: "busy",
  [Outcome.COMPLETED]: "ok",
  [Outcome.FAILED]: "error",
};

/** The runs of a scheduled job, each with links to the logs of its tasks. */
export function Runs({ service, seesTasks }: { service: Service; seesTasks: boolean }) {
  const request = seesTasks ? { serviceIds: [service.id], stale: true } : undefined;
  const { data, error } = useQuery(Control.method.listTasks, request, [ObjectKind.TASK]);
  const tasksOf = (run: ScheduledRun) =>
    data?.tasks.filter((task) => run.startedAt && task.jobIteration?.index === run.iteration) ?? [];
  return (
    <Card
      title="Runs"
      actions={
        <span class="muted">
          Next run: <NextRun service={service} />
        </span>
      }
    >
      <ErrorNotice error={error} />
      <Table
        label="Runs"
        rows={service.scheduleStatus?.runs ?? []}
        rowKey={(run) => `${run.iteration} ${run.scheduledAt?.seconds}`}
        empty={<Empty title="It has not run yet" />}
        columns={[
          { title: "Started", cell: (run) => <Ago at={run.startedAt ?? run.scheduledAt} /> },
          { title: "Outcome", cell: (run) => <RunOutcome run={run} /> },
          {
            title: "Took",
            kind: "number",
            cell: ({ startedAt, endedAt }) =>
              startedAt && endedAt && formatDuration((timestampMs(endedAt) - timestampMs(startedAt)) / 1000),
          },
          { title: "Note", cell: (run) => run.message },
          seesTasks && {
            title: "Logs",
            cell: (run) => (
              <span class="row">
                {tasksOf(run).map((task) => (
                  <a key={task.id} href={path("tasks", task.id)}>
                    {taskName(task)}
                  </a>
                ))}
              </span>
            ),
          },
        ]}
      />
    </Card>
  );
}

export function RunOutcome({ run }: { run: ScheduledRun }) {
  return (
    <Status tone={TONES[run.outcome] ?? "neutral"} title={run.message}>
      {enumName(Outcome, run.outcome)}
    </Status>
  );
}

export function NextRun({ service: { spec, scheduleStatus } }: { service: Service }) {
  if (spec?.schedule?.manual) return <span class="muted">when you ask</span>;
  const obstacle = spec?.schedule?.suspended ? "suspended" : scheduleStatus?.message;
  return obstacle ? <span class="muted">{obstacle}</span> : <Ago at={scheduleStatus?.nextRunAt} />;
}
