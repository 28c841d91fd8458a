import { Control } from "@proto/control_pb";
import { ObjectKind, type Service, ServiceSchema } from "@proto/objects_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { useQuery } from "@/api/hooks";
import { may, services } from "@/api/overview";
import { path } from "@/app/router";
import type { PageProps } from "@/app/routes";
import { LogView } from "@/logs/LogView";
import { concerning, ProblemList } from "@/repairs/ProblemList";
import { Empty, Inspect, Judged, Loaded, Page, Tabs } from "@/ui";
import { UsageCharts } from "@/usage/UsageCharts";
import { EventList } from "../events/EventList";
import { NewerImages } from "../images/NewerImages";
import { Runs } from "../jobs/Runs";
import { OwnRoutes } from "../routes/listing";
import { Ports } from "./Ports";
import { ServiceActions } from "./ServiceActions";
import { ServiceFacts } from "./ServiceFacts";
import { ServiceHistory } from "./ServiceHistory";
import { PastTasks, PresentTasks } from "./ServiceTasks";
import { taskCount } from "./taskCount";
import { UpdateNotice } from "./UpdateNotice";

export function ServicePage({ name, tab }: PageProps) {
  // A service that is being removed shares its name with its successor, whose row comes later.
  const row = [...services.value.values()].findLast((service) => service.name === name || service.id === name);
  const reading = useQuery(Control.method.getService, row && { id: row.id, stale: true }, [ObjectKind.SERVICE]);
  const service = reading.data?.service;
  if (!row) {
    return (
      <Page title={name} parents={[["Services", "/services"]]}>
        <Empty title="There is no such service">It may have been removed, or your roles do not show it.</Empty>
      </Page>
    );
  }
  return (
    <Page
      title={row.name}
      parents={parentsOf(row)}
      status={<Judged judgement={row.judgement} />}
      summary={
        <span class="row">
          {[
            row.mode,
            !row.job && `${taskCount(row)}${row.progress?.finished ? "" : " running"}`,
            row.autoscale,
            row.image,
          ]
            .filter(Boolean)
            .join(" · ")}
          <Ports services={[row]} />
        </span>
      }
      actions={service && <ServiceActions row={row} service={service} />}
    >
      <ProblemList about={concerning([row])} />
      <UpdateNotice row={row} offersRollback />
      <NewerImages rows={[row]} />
      <Tabs
        base={path("services", name)}
        current={tab}
        tabs={[
          ["", "Overview"],
          may({ name: "ReadLogs" }, row.name) && ["logs", "Logs"],
          ["history", "History"],
          ["events", "Events"],
          ["inspect", "Inspect"],
        ]}
      />
      <Loaded reading={reading}>{() => service && <View tab={tab} row={row} service={service} />}</Loaded>
      {!service && !tab && reading.error?.isTransient && <PresentTasks services={[row]} />}
    </Page>
  );
}

function parentsOf({ stack, job }: ServiceRow): [string, string][] {
  if (stack)
    return [
      ["Stacks", "/stacks"],
      [stack, path("stacks", stack)],
    ];
  return [job ? ["Jobs", "/jobs"] : ["Services", "/services"]];
}

function View({ tab, row, service }: { tab: string; row: ServiceRow; service: Service }) {
  if (tab === "logs") return <LogView service={row.name} />;
  if (tab === "history") return <ServiceHistory row={row} />;
  if (tab === "events") return <EventList filter={{ services: [row.name] }} />;
  if (tab === "inspect")
    return <Inspect schema={ServiceSchema} message={{ ...service, history: [], previousSpec: undefined }} />;
  const seesTasks = may(Control.method.listTasks, row.name);
  const isScheduled = service.spec?.schedule !== undefined;
  return (
    <>
      {isScheduled && <Runs service={service} seesTasks={seesTasks} />}
      <OwnRoutes owner="service" name={row.name} />
      {seesTasks && !isScheduled && <PresentTasks services={[row]} />}
      {!row.job && <UsageCharts service={row.name} />}
      <ServiceFacts row={row} service={service} />
      {seesTasks && !isScheduled && <PastTasks row={row} />}
    </>
  );
}
