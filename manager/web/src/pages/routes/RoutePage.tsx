import { Severity } from "@proto/overview_pb";
import { type RouteStatus, RouteStatusSchema, type RouteTarget } from "@proto/routes_pb";
import { may } from "@/api/overview";
import { path } from "@/app/router";
import type { PageProps } from "@/app/routes";
import {
  Card,
  type Column,
  Empty,
  Inspect,
  Judged,
  Loaded,
  Notice,
  Page,
  ServiceLink,
  Status,
  Table,
  Tabs,
  toneOf,
} from "@/ui";
import { RequestCharts } from "@/usage/RequestCharts";
import { AccessLog } from "./AccessLog";
import { Certificates } from "./Certificates";
import { routeName, Urls, useRoutes } from "./listing";
import { PauseButton, PauseNotices } from "./pauses";

const PARENTS: [string, string][] = [["Routes", "/routes"]];
const TARGET_COLUMNS: Column<RouteTarget>[] = [
  {
    title: "Target",
    value: ({ name }) => name,
    cell: ({ taskId, name }) => (taskId ? <a href={path("tasks", taskId)}>{name}</a> : name),
  },
  {
    title: "State",
    cell: ({ serving }) => (serving ? <Status tone="ok">serving</Status> : <Status tone="busy">not ready</Status>),
  },
  { title: "Node", value: ({ node }) => node },
  { title: "Address", value: ({ address }) => address },
  { title: "Share", kind: "number", value: ({ share }) => share, cell: ({ share }) => `${Math.round(100 * share)}%` },
];

export function RoutePage({ name, tab }: PageProps) {
  const reading = useRoutes(name);
  const route = reading.data?.routes[0];
  if (!route) {
    return (
      <Page title={name} parents={PARENTS}>
        <Loaded reading={reading}>
          {() => <Empty title="There is no such route">It may have been removed, or your roles do not show it.</Empty>}
        </Loaded>
      </Page>
    );
  }
  const { judgement, remedy, service, warnings } = route;
  const summary = (
    <span class="row">
      <Urls route={route} />
      {service && <ServiceLink name={service} />}
    </span>
  );
  const pauses = reading.data?.pauses ?? [];
  const isOnlyPaused = pauses.length > 0 && judgement?.severity === Severity.NONE;
  const pause = service && (
    <PauseButton owner={route.stack || service} targets={route.route?.hosts ?? []} pauses={pauses} />
  );
  return (
    <Page
      title={routeName(route)}
      parents={PARENTS}
      status={<Judged judgement={judgement} />}
      summary={summary}
      actions={pause}
    >
      <PauseNotices pauses={pauses} />
      {judgement?.reason && judgement.severity !== Severity.OK && !isOnlyPaused && (
        <Notice tone={toneOf(judgement)}>
          {judgement.reason} {remedy?.action}
          {remedy?.rpc && remedy.cli && ` On the command line: ${remedy.cli}.`}
        </Notice>
      )}
      {warnings.length > 0 && <Notice tone="warning">{warnings.join("\n")}</Notice>}
      <Tabs
        base={path("routes", name)}
        current={tab}
        tabs={[
          ["", "Overview"],
          may({ name: "ReadRouteLogs" }, service) && ["logs", "Access log"],
          ["inspect", "Inspect"],
        ]}
      />
      <View tab={tab} route={route} />
    </Page>
  );
}

function View({ tab, route }: { tab: string; route: RouteStatus }) {
  if (tab === "logs") return <AccessLog route={route.id} />;
  if (tab === "inspect") return <Inspect schema={RouteStatusSchema} message={route} />;
  const redirect = route.route?.redirect;
  return (
    <>
      {may({ name: "WatchUsageHistory" }, route.service) && <RequestCharts route={route.id} />}
      <Card title="Targets">
        <Table
          label="Targets"
          rows={route.targets}
          rowKey={({ taskId, address }) => taskId || address}
          columns={TARGET_COLUMNS}
          empty={redirect && <Empty title={`It redirects ${redirect.url ? `to ${redirect.url}` : "by pattern"}`} />}
        />
      </Card>
      <Certificates routes={[route]} />
    </>
  );
}
