import { Control } from "@proto/control_pb";
import { ObjectKind, type Service } from "@proto/objects_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { useQuery } from "@/api/hooks";
import { may, services } from "@/api/overview";
import { path } from "@/app/router";
import { ProblemList } from "@/repairs/ProblemList";
import { Ago, Button, Empty, Judged, Loaded, Page, ServiceLink, Table } from "@/ui";
import { problemsFirst } from "../services/ServiceTable";
import { taskCount } from "../services/taskCount";
import { JobButtons } from "./JobButtons";
import { NextRun, RunOutcome } from "./Runs";

type Job = ServiceRow & { service: Service };

const JOBS = { filter: { modes: ["replicated-job", "global-job", "cron"] }, stale: true };

export function JobsPage() {
  const reading = useQuery(Control.method.listServices, JOBS, [ObjectKind.SERVICE]);
  return (
    <Page title="Jobs" summary="Services whose tasks run to an end, once, on a schedule or when you ask">
      <ProblemList brief about={(problem) => services.value.get(problem.serviceId)?.job ?? false} />
      <Loaded reading={reading}>{(listed) => <JobTable listed={listed.services} />}</Loaded>
    </Page>
  );
}

function JobTable({ listed }: { listed: Service[] }) {
  const jobs = listed.flatMap((service): Job[] => {
    const row = services.value.get(service.id);
    return row ? [{ ...row, service }] : [];
  });
  return (
    <Table
      label="Jobs"
      rows={problemsFirst(jobs)}
      rowKey={(job) => job.id}
      filterable
      empty={
        <Empty title="No jobs">
          In a compose file, give a service <code>mode: replicated-job</code> or <code>x-schedule</code> under{" "}
          <code>deploy</code>.
        </Empty>
      }
      columns={[
        { title: "Job", value: (job) => job.name, cell: (job) => <ServiceLink name={job.name} /> },
        {
          title: "State",
          value: (job) => job.judgement?.state ?? "",
          cell: (job) => <Judged judgement={job.judgement} />,
        },
        { title: "Schedule", cell: scheduleOf },
        { title: "Next run", cell: (job) => <NextRun service={job.service} /> },
        { title: "Last run", cell: lastRunOf },
        { title: "Actions", kind: "actions", cell: (job) => <Actions job={job} /> },
      ]}
    />
  );
}

function scheduleOf({ service }: Job) {
  const schedule = service.spec?.schedule;
  if (!schedule) return <span class="muted">once</span>;
  if (schedule.manual) return <span class="muted">manual</span>;
  return (
    <>
      <code>{schedule.expression}</code> <span class="muted">{schedule.timeZone || "UTC"}</span>
    </>
  );
}

function lastRunOf(job: Job) {
  const run = job.service.scheduleStatus?.runs[0];
  if (!run) return job.service.spec?.schedule ? <span class="muted">never</span> : taskCount(job);
  return (
    <>
      <RunOutcome run={run} />{" "}
      <span class="muted">
        <Ago at={run.endedAt ?? run.startedAt} />
      </span>
    </>
  );
}

function Actions({ job }: { job: Job }) {
  const mayChange = may(Control.method.changeServices, job.name) && !job.service.pendingDelete;
  return (
    <>
      {mayChange && <JobButtons row={job} schedule={job.service.spec?.schedule} small />}
      {may({ name: "ReadLogs" }, job.name) && (
        <Button small href={path("services", job.name, "logs")}>
          Logs
        </Button>
      )}
    </>
  );
}
