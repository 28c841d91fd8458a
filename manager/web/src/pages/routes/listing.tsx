/** Reading routes, and the parts of them that several pages show. */
import { ObjectKind } from "@proto/objects_pb";
import { type Judgement, Severity } from "@proto/overview_pb";
import { type RouteStatus, Routes } from "@proto/routes_pb";
import type { Remedy } from "@proto/types_pb";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { path } from "@/app/router";
import { Card, type Column, Judged, ServiceLink, SettingsLink, Table } from "@/ui";
import { PauseButton, PauseNotices } from "./pauses";

const { SERVICE, TASK, NODE, CLUSTER, SECRET, CERTIFICATE, ROUTE_PAUSE } = ObjectKind;

/** Read the routes that have one of these names, or all routes, and keep them up to date. */
export function useRoutes(...names: string[]) {
  const method = Routes.method.listRoutes;
  const request = may(method) ? { names, stale: true } : undefined;
  // A probe that succeeds changes no object.
  return useQuery(method, request, [SERVICE, TASK, NODE, CLUSTER, SECRET, CERTIFICATE, ROUTE_PAUSE], ({ routes }) =>
    routes.some(({ awaitsProbe }) => awaitsProbe),
  );
}

/** Return a route's first host with its path. */
export function routeName({ id, route }: RouteStatus): string {
  return `${route?.hosts[0] ?? id}${route?.path ?? ""}`;
}

/** A route that has lost one of its hosts to another is listed twice. */
export function routeKey({ id, urls }: RouteStatus): string {
  return `${id} ${urls[0]}`;
}

/** A route's URLs, as links unless they stand for many hosts. */
export function Urls({ route }: { route: RouteStatus }) {
  return (
    <span class="row">
      {route.urls.map((url) =>
        url.includes("*") ? (
          <span key={url}>{url}</span>
        ) : (
          <a key={url} href={url} target="_blank" rel="noreferrer">
            {url}
          </a>
        ),
      )}
      {route.route?.conditions.map((condition) => (
        <code key={condition}>{condition}</code>
      ))}
    </span>
  );
}

/** The column with the manager's judgement, and the reason and remedy of a failure. */
export const STATE_COLUMN: Column<{ judgement?: Judgement; remedy?: Remedy }> = {
  title: "State",
  value: ({ judgement }) => judgement?.state ?? "",
  cell: ({ judgement, remedy }) => (
    <>
      <Judged judgement={judgement} />
      {judgement?.severity !== Severity.OK && (
        <small>
          {judgement?.reason} <SettingsLink rpc={remedy?.rpc}>{remedy?.action}</SettingsLink>
        </small>
      )}
    </>
  ),
};

export const ROUTE_COLUMNS: Column<RouteStatus>[] = [
  { title: "Route", value: routeName, cell: (route) => <a href={path("routes", route.id)}>{routeName(route)}</a> },
  {
    title: "Service",
    value: (route) => route.service,
    cell: (route) => (route.service ? <ServiceLink name={route.service} /> : "This web page"),
  },
  STATE_COLUMN,
  { title: "Certificate", cell: (route) => <Judged judgement={worstCertificate(route)} /> },
  { title: "Open", value: (route) => route.urls.join(" "), cell: (route) => <Urls route={route} /> },
];

/** The routes of a stack or a service; nothing if it has none. */
export function OwnRoutes({ owner, name }: { owner: "stack" | "service"; name: string }) {
  const listed = useRoutes(name).data;
  const rows = listed?.routes.filter((route) => route[owner] === name);
  if (!listed || !rows?.length) return null;
  const hosts = rows.flatMap(({ route }) => route?.hosts ?? []);
  const pause = owner === "stack" && <PauseButton owner={name} targets={[name, ...hosts]} pauses={listed.pauses} />;
  return (
    <>
      <PauseNotices pauses={listed.pauses} />
      <Card title="Routes" actions={pause}>
        <Table label="Routes" rows={rows} rowKey={routeKey} columns={ROUTE_COLUMNS} />
      </Card>
    </>
  );
}

function worstCertificate({ certificates }: RouteStatus): Judgement | undefined {
  return certificates
    .flatMap(({ judgement }) => judgement ?? [])
    .sort((left, right) => right.severity - left.severity)[0];
}
